//! An in-memory test database: metadata, one sorted map per table, and a manual clock.
//!
//! Statements take the same steps as in a node (prepare, bind, merge mutations into the store, answer reads
//! from it), but without a network.

use crate::budget::TestLimits;
use crate::user_functions::FakeSandbox;
use bytes::{Buf, Bytes};
use quorate_cluster::{Level, Metadata, Node, NodeChange, NodeState, SaltedHash, Transformation};
use quorate_data::counter::{Increments, Shard};
use quorate_data::key::partition_prefix;
use quorate_data::partition::{PairCursor, Pairs, read};
use quorate_data::read::{Extractor, RoundRead, Selection, merge_replies};
use quorate_data::reconcile::merge_fragments;
use quorate_data::{DataReply, Mutation, ReadBudget, ReadCommand, Row};
use quorate_query::{
    BoundValue, Budget, Conditional, Context, Found, MessageLimit, Plan, Prepared, ResultSet,
    RowPlan, SelectPlan, TimestampLimits, Transaction, Writes, prepare_within, refused,
};
use quorate_types::{Endpoint, HostId, NowInSeconds, RequestError, TableId, WriteTimestamp};
use quorate_value::text::format_text;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use uuid::Uuid;

/// One table's entries.
#[derive(Debug, Default, Clone)]
pub(crate) struct Store(BTreeMap<Vec<u8>, Bytes>);

impl Store {
    fn apply(&mut self, mutation: &Mutation) {
        let prefix = partition_prefix(mutation.token(), &mutation.key);
        for entry in &mutation.entries {
            let key = [&prefix[..], &entry.suffix[..]].concat();
            let merged = match self.0.get(&key) {
                None => entry.fragment.clone(),
                Some(known) => {
                    let mut out = Vec::new();
                    merge_fragments(known, &entry.fragment, &mut out).unwrap();
                    Bytes::from(out)
                }
            };
            self.0.insert(key, merged);
        }
    }
}

impl Pairs for Store {
    type Error = Infallible;
    type Cursor<'a> = StoreCursor<'a>;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Infallible> {
        Ok(self.0.get(key).cloned())
    }

    fn cursor<'a>(&'a self, lower: &[u8], upper: Option<&[u8]>) -> StoreCursor<'a> {
        StoreCursor {
            store: self,
            lower: lower.to_vec(),
            upper: upper.map(<[u8]>::to_vec),
            at: None,
        }
    }
}

/// A cursor over a `Store`.
#[derive(Debug)]
pub(crate) struct StoreCursor<'a> {
    store: &'a Store,
    lower: Vec<u8>,
    upper: Option<Vec<u8>>,
    at: Option<&'a [u8]>,
}

impl StoreCursor<'_> {
    fn inside(&self, key: &[u8]) -> bool {
        key >= &self.lower[..] && self.upper.as_ref().is_none_or(|upper| key < &upper[..])
    }
}

impl PairCursor for StoreCursor<'_> {
    type Error = Infallible;

    fn seek(&mut self, key: &[u8]) {
        let from = key.max(&self.lower).to_vec();
        let found = self.store.0.range(from..).next();
        self.at = found
            .map(|(key, _)| &key[..])
            .filter(|key| self.inside(key));
    }

    fn seek_for_prev(&mut self, key: &[u8]) {
        let found = self.store.0.range(..=key.to_vec()).rev();
        let mut found = found.skip_while(|(key, _)| {
            self.upper
                .as_ref()
                .is_some_and(|upper| key[..] >= upper[..])
        });
        self.at = found
            .next()
            .map(|(key, _)| &key[..])
            .filter(|key| self.inside(key));
    }

    fn next(&mut self) {
        if let Some(at) = self.at {
            let mut after = at.to_vec();
            after.push(0);
            self.seek(&after);
        }
    }

    fn prev(&mut self) {
        if let Some(at) = self.at {
            let found = self.store.0.range(..at.to_vec()).next_back();
            self.at = found
                .map(|(key, _)| &key[..])
                .filter(|key| self.inside(key));
        }
    }

    fn item(&self) -> Result<Option<(&[u8], &[u8])>, Infallible> {
        Ok(self.at.map(|key| (key, &self.store.0[key][..])))
    }
}

/// The in-memory test database.
#[derive(Debug)]
pub(crate) struct TestDb {
    pub(crate) metadata: Metadata,
    pub(crate) stores: BTreeMap<TableId, Store>,
    pub(crate) now: u32,
    pub(crate) micros: i64,
    /// Replies are cut off after this many rows, regardless of the command's limit.
    pub(crate) reply_rows: u32,
    /// For each following reply, from the lowest bit: whether it is unfiltered and ends after one entry.
    pub(crate) mismatches: Cell<u32>,
    /// Whether to simulate replicas that disagree on pushed-down filters.
    pub(crate) differs: bool,
    /// Whether pages end as soon as they can.
    pub(crate) pauses: bool,
    pub(crate) page_size: Option<u32>,
    pub(crate) result_bytes_max: usize,
    pub(crate) page_bytes_max: usize,
    pub(crate) message_limit: Option<MessageLimit>,
    pub(crate) limits: TestLimits,
    /// The names of the bound values.
    pub(crate) names: Option<Vec<String>>,
    keyspace: Option<String>,
    /// The requesting role.
    pub(crate) actor: Option<&'static str>,
    ids: Cell<u128>,
}

fn node(number: u8) -> Node {
    let endpoint = |port| Endpoint {
        host: format!("127.0.0.{number}"),
        port,
    };
    Node {
        host_id: HostId(Uuid::from_u128(number.into())),
        internode: endpoint(7000),
        client: endpoint(9000),
        native: None,
        datacenter: "dc1".to_owned(),
        rack: "r1".to_owned(),
        state: NodeState::Normal,
        tokens: BTreeSet::new(),
        build: Level::NEWEST.build("test"),
    }
}

impl TestDb {
    /// One node, keyspace `ks` in use.
    pub(crate) fn new() -> Self {
        let mut db = Self {
            metadata: Metadata::empty("test"),
            stores: BTreeMap::new(),
            now: 1_700_000_000,
            micros: 1_700_000_000_000_000,
            reply_rows: u32::MAX,
            mismatches: 0.into(),
            differs: false,
            pauses: false,
            result_bytes_max: usize::MAX,
            page_bytes_max: usize::MAX,
            message_limit: None,
            page_size: None,
            limits: TestLimits::NONE,
            names: None,
            keyspace: None,
            actor: None,
            ids: Cell::new(1),
        };
        db.transform(&Transformation::Nodes(NodeChange::Initialize {
            cluster_id: quorate_types::ClusterId(Uuid::from_u128(0xc1)),
            cluster_name: "test".to_owned(),
            first: node(1),
            num_tokens: 4,
        }))
        .unwrap();
        db.ok("CREATE KEYSPACE ks WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}");
        db.ok("USE ks");
        db
    }

    /// Makes the cluster one of three nodes, as long as there is no table.
    pub(crate) fn join_two_more(&mut self) {
        for number in [2, 3] {
            let node = node(number);
            let num_tokens = 4;
            self.transform(&Transformation::Nodes(NodeChange::Join {
                node,
                num_tokens,
            }))
            .unwrap();
        }
    }

    /// Returns a database with these tables.
    pub(crate) fn with(tables: &[&str]) -> Self {
        let mut db = Self::new();
        for table in tables {
            db.ok(table);
        }
        db
    }

    pub(crate) fn transform(
        &mut self,
        transformation: &Transformation,
    ) -> Result<(), RequestError> {
        let (next, _) = self.metadata.apply(transformation).map_err(refused)?;
        self.metadata = next;
        Ok(())
    }

    pub(crate) fn next_id(&self) -> u128 {
        self.ids.set(self.ids.get() + 1);
        self.ids.get()
    }

    /// Calls `call` with a context for the current time.
    pub(crate) fn in_context<R>(
        &self,
        values: &[BoundValue],
        call: impl FnOnce(&mut Context<'_>) -> R,
    ) -> R {
        let mut uuids =
            || Uuid::from_u128(self.next_id() << 80 | 0x4000_8000_0000_0000_0000 | self.next_id());
        let mut time_uuids = || {
            Uuid::from_u128(
                (10 * self.next_id()) << 96 | 0x11e6_8000_0000_0000_0000 | self.next_id(),
            )
        };
        let limits = self.limits;
        call(&mut Context {
            values,
            names: self.names.as_deref(),
            budget: &Budget::new(&|| limits.open()),
            actor: self.actor,
            format_level: self.metadata.level,
            now: NowInSeconds(self.now),
            timestamp: WriteTimestamp::new(self.micros).unwrap(),
            uuids: &mut uuids,
            time_uuids: &mut time_uuids,
            timestamps: TimestampLimits::NONE,
            now_millis: i64::from(self.now) * 1000,
            result_bytes_max: self.result_bytes_max,
            page_bytes_max: self.page_bytes_max,
        })
    }

    pub(crate) fn prepare(&self, text: &str) -> Result<Prepared, RequestError> {
        let limits = self.limits;
        prepare_within(
            text,
            &self.metadata,
            self.keyspace.as_deref(),
            &Budget::new(&|| limits.open()),
        )
    }

    pub(crate) fn run(&mut self, text: &str) -> Result<Option<ResultSet>, RequestError> {
        self.run_with(text, &[])
    }

    pub(crate) fn run_with(
        &mut self,
        text: &str,
        values: &[BoundValue],
    ) -> Result<Option<ResultSet>, RequestError> {
        let prepared = self.prepare(text)?;
        if !prepared.computes_values() {
            return self.execute(&prepared.plan, values);
        }
        let values = self.in_context(values, |context| {
            prepared.compute_values(context, Arc::new(FakeSandbox))
        })?;
        self.execute(&prepared.plan, &values)
    }

    pub(crate) fn execute(
        &mut self,
        plan: &Plan,
        values: &[BoundValue],
    ) -> Result<Option<ResultSet>, RequestError> {
        self.micros += 1;
        match plan {
            Plan::Rows(rows) | Plan::ExplainConsistency(rows) => self.rows_of(rows, values),
            Plan::Explain(explain) => {
                let description = self.in_context(values, |context| {
                    explain.describe(&self.metadata, context, None)
                })?;
                Ok(Some(quorate_query::explanation(description.lines)))
            }
            Plan::Schema(schema) => {
                schema.check_module(Arc::new(FakeSandbox))?;
                schema.check_patterns(&self.metadata, &mut || Ok(()))?;
                let id = Uuid::from_u128(self.next_id());
                let transformation = schema.transformation(id, self.micros);
                self.transform(&transformation)?;
                Ok(None)
            }
            Plan::Use(keyspace) => {
                self.keyspace = Some(keyspace.clone());
                Ok(None)
            }
            Plan::Truncate { table } => {
                self.stores.remove(&table.id);
                Ok(None)
            }
            Plan::Load { .. } => panic!("a load is not a statement"),
            Plan::Settle { .. } => panic!("nothing is ever unknown here"),
            Plan::MetadataQuery(question) => question.execute(&self.metadata, None).map(Some),
            Plan::Roles(role) => {
                // These tests never log in, so any hash will do.
                let hash = format!("$2a$10${}", "x".repeat(53));
                let generates = role.generates_password();
                let has_password = role.password().is_some() || generates;
                let hash = SaltedHash::new(hash).filter(|_| has_password);
                self.transform(&role.transformation(hash))?;
                Ok(generates.then(|| role.generated(Some("generated"))))
            }
        }
    }

    fn rows_of(
        &mut self,
        plan: &RowPlan,
        values: &[BoundValue],
    ) -> Result<Option<ResultSet>, RequestError> {
        if plan.is_conditional() {
            let is_batch = matches!(plan, RowPlan::Batch(_));
            return self.decide(&[(plan, values)], is_batch).map(Some);
        }
        if plan.runs_as_transaction() {
            return self.transact(&[(plan, values)]);
        }
        match plan {
            RowPlan::Transaction(_) => unreachable!("it runs as a transaction"),
            RowPlan::Select(select) => self.select(select, values).map(Some),
            RowPlan::Modify(modify) => {
                let reads = self.in_context(values, |context| modify.reads(context))?;
                let found = self.find(&reads);
                let writes = self.in_context(values, |context| modify.bind(context, &found))?;
                if let Some(general) = modify.without_template()
                    && let Ok(expected) =
                        self.in_context(values, |context| general.bind(context, &found))
                {
                    assert_eq!(writes, expected, "a template changes nothing");
                }
                self.write(&writes);
                Ok(None)
            }
            RowPlan::Batch(batch) => {
                let reads = self.in_context(values, |context| batch.reads(context))?;
                let found = self.find(&reads);
                let writes = self.in_context(values, |context| batch.bind(context, &found))?;
                self.write(&writes);
                Ok(None)
            }
        }
    }

    /// Evaluates and applies conditional statements, as the LWT leader does.
    pub(crate) fn decide(
        &mut self,
        statements: &[(&RowPlan, &[BoundValue])],
        is_batch: bool,
    ) -> Result<ResultSet, RequestError> {
        let names = self.names.clone();
        let given: Vec<_> = statements
            .iter()
            .map(|(plan, v)| (*plan, *v, names.as_deref()))
            .collect();
        let bind = |context: &mut Context<'_>| Conditional::bind(&given, is_batch, context);
        let mut conditional = self.in_context(&[], bind)?;
        let (rows, holds) = loop {
            let reads = self.in_context(&[], |context| conditional.reads(context));
            let rows: Vec<_> = reads.iter().map(|read| self.extract(read)).collect();
            let holds = self.in_context(&[], |context| {
                conditional.holds(&rows[0], &self.metadata, context)
            })?;
            let lacks_row = |context: &mut Context<'_>| {
                conditional.lacks_first_row(&rows[0], &self.metadata, context)
            };
            if holds || !self.in_context(&[], lacks_row)? {
                break (rows, holds);
            }
            conditional = conditional.with_first_row(true);
        };
        if holds {
            let written = self.in_context(&[], |context| conditional.write(&rows, context))?;
            self.apply(&[written]);
        }
        let refused_by = (!holds).then(|| &rows[0]);
        self.in_context(&[], |context| {
            conditional.result(refused_by, &self.metadata, context)
        })
    }

    /// Runs a transaction. It is bound twice, as by the coordinator and by the leader, which has no role.
    pub(crate) fn transact(
        &mut self,
        statements: &[(&RowPlan, &[BoundValue])],
    ) -> Result<Option<ResultSet>, RequestError> {
        let (names, metadata) = (self.names.as_deref(), &self.metadata);
        let seed = self.in_context(&[], |context| (context.time_uuids)());
        let given = statements.iter().map(|(plan, v)| (*plan, *v, names));
        let given: Vec<_> = given.collect();
        let ours = self.in_context(&[], |it| Transaction::bind(&given, seed, metadata, it))?;
        let rows = self.replies(&ours);
        self.in_context(&[], |context| ours.preview(context));
        let values = ours.values();
        let sent = given.iter().zip(&values);
        let sent: Vec<_> = sent.map(|((plan, ..), v)| (*plan, &v[..], None)).collect();
        let mutations = self.in_context(&[], |context| {
            (context.actor, context.now_millis) = (None, context.now_millis + 86_400_000);
            let theirs = Transaction::bind(&sent, seed, metadata, context)?;
            assert_eq!(
                format!("{:?}", theirs.partitions()),
                format!("{:?}", ours.partitions())
            );
            theirs.evaluate(&rows, metadata, context)
        })?;
        let result = self.in_context(&[], |context| ours.result(&rows, metadata, context))?;
        for mutation in mutations.iter().flatten() {
            let mut written = ours.partitions().iter().filter(|one| one.is_written);
            assert!(written.any(|one| (one.table.id, &one.key) == (mutation.table, &mutation.key)));
        }
        self.apply(&mutations.unwrap_or_default());
        Ok(result)
    }

    pub(crate) fn replies(&self, transaction: &Transaction<'_>) -> Vec<Vec<DataReply>> {
        let partitions = transaction.partitions().iter();
        partitions
            .map(|partition| {
                let reads = partition.reads.iter().zip(&partition.columns);
                reads
                    .map(|(command, columns)| {
                        self.extract(&RoundRead {
                            command: command.clone(),
                            selection: Selection::Columns(columns.clone()),
                        })
                    })
                    .collect()
            })
            .collect()
    }

    /// Returns the rows that a leader evaluates if the stored ones are large.
    fn extract(&self, read: &RoundRead) -> DataReply {
        let mut extractor = Extractor::new(read);
        while let Some(command) = extractor.next_page() {
            let page = self.reply(command);
            extractor.add(&page).unwrap();
        }
        DataReply {
            chosen: None,
            ..extractor.finish()
        }
    }

    pub(crate) fn find(&self, reads: &[ReadCommand]) -> Found {
        let mut found = Found::default();
        for read in reads {
            found.add(read, &self.reply(read)).unwrap();
        }
        found
    }

    fn write(&mut self, writes: &Writes) {
        self.count(&writes.increments);
        self.apply(&writes.mutations);
    }

    /// Applies counter deltas as the only counter leader.
    fn count(&mut self, increments: &[Mutation]) {
        for mutation in increments {
            let mut before = BTreeMap::new();
            let prefix = partition_prefix(mutation.token(), &mutation.key);
            let store = self.stores.entry(mutation.table).or_default();
            for entry in &mutation.entries {
                let key = [&prefix[..], &entry.suffix[..]].concat();
                let known = store.0.get(&key).map(|bytes| Row::decode(bytes).unwrap());
                before.insert(entry.suffix.clone(), known.unwrap_or_default());
            }
            let place = (mutation.table, mutation.epoch, mutation.key.clone());
            self.micros += 1;
            let leader = Bytes::from_static(b"leader");
            let own = |suffix: &Bytes, column| Shard::of_leader(&before[suffix], column, &leader);
            let increments = Increments::of(mutation).unwrap();
            let counted = increments.shards_after(own, self.micros);
            self.apply(&[counted.to_mutation(place, &leader)]);
        }
    }

    pub(crate) fn apply(&mut self, mutations: &[Mutation]) {
        for mutation in mutations {
            // Encode and decode the mutation, as between nodes.
            let mutation = Mutation::decode(mutation.encode()).unwrap();
            self.stores
                .entry(mutation.table)
                .or_default()
                .apply(&mutation);
        }
    }

    /// Returns the concatenated rows of all pages.
    fn select(&self, plan: &SelectPlan, values: &[BoundValue]) -> Result<ResultSet, RequestError> {
        let mut whole = self.page(plan, values, None)?;
        let mut state = whole.paging_state.take();
        while let Some(bytes) = state {
            let mut next = self.page(plan, values, Some(&bytes))?;
            whole.rows.append(&mut next.rows);
            state = next.paging_state;
        }
        Ok(whole)
    }

    /// Returns one page, and checks that encoding its rows makes no difference.
    pub(crate) fn page(
        &self,
        plan: &SelectPlan,
        values: &[BoundValue],
        state: Option<&[u8]>,
    ) -> Result<ResultSet, RequestError> {
        let (ids, mismatches) = (self.ids.get(), self.mismatches.get());
        let mut encoded = self.page_with(plan, values, state, true);
        if encoded
            .as_ref()
            .is_ok_and(|page| page.encoded_rows.count > 0)
        {
            encoded = encoded.map(decode_rows);
            self.ids.set(ids);
            self.mismatches.set(mismatches);
            assert_eq!(encoded, self.page_with(plan, values, state, false));
        }
        encoded
    }

    pub(crate) fn page_with(
        &self,
        plan: &SelectPlan,
        values: &[BoundValue],
        state: Option<&[u8]>,
        encodes: bool,
    ) -> Result<ResultSet, RequestError> {
        let bind =
            |context: &mut Context<'_>| plan.bind(&self.metadata, context, self.page_size, state);
        let mut execution = self.in_context(values, bind)?;
        if let Some(limit) = self.message_limit {
            execution.limit_message(limit);
        }
        if encodes {
            execution.allow_encoded_rows();
        }
        for _ in 0..10_000 {
            execution.lend(Some(Arc::new(FakeSandbox)));
            let reads = execution.next_reads();
            if reads.is_empty() {
                let result = execution.finish()?;
                if let Some(size) = self.page_size {
                    assert!(
                        result.rows.len() <= size as usize,
                        "a page that is too long"
                    );
                }
                return Ok(result);
            }
            let replies = reads.iter().map(|command| self.reply(command)).collect();
            execution.feed(replies)?;
            if self.pauses && execution.pause() {
                return execution.finish();
            }
        }
        panic!("an execution that does not end");
    }

    pub(crate) fn reply(&self, command: &ReadCommand) -> DataReply {
        let mut command = ReadCommand::decode(command.encode()).unwrap();
        // Return all rows instead of the nearest, as a serial read does.
        command.choice.take_if(|choice| choice.nearest().is_some());
        if self.differs && command.choice.is_some() {
            command.remove_filter();
        }
        if self.mismatches.replace(self.mismatches.get() >> 1) & 1 == 1 {
            command.remove_filter();
            command.limits.reply_bytes = ReadBudget::new(1);
        }
        command.limits.rows = command.limits.rows.min(self.reply_rows);
        let table = self.metadata.table_by_id(command.table);
        // There are no repair watermarks here, so tombstones are purged only by age.
        let purge_before =
            table.and_then(|table| self.metadata.topology().purge_by_age(table, command.now));
        command.purge_before_secs = command.purge_before_secs.min(purge_before.unwrap_or(0));
        let empty = Store::default();
        let store = self.stores.get(&command.table).unwrap_or(&empty);
        if let Some(choice) = &mut command.choice {
            choice.rows_read_max = choice.rows_read_max.min(self.reply_rows);
            let picked = read(store, &command).unwrap();
            return DataReply::decode(picked.encode()).unwrap();
        }
        let reply = read(store, &command).unwrap();
        merge_replies(&command, &[reply]).unwrap().reply
    }

    /// Returns the rows of a SELECT that also reads from a second replica with the data `other`.
    pub(crate) fn rows_with_second_replica(
        &mut self,
        other: &BTreeMap<TableId, Store>,
        text: &str,
    ) -> String {
        let Plan::Rows(RowPlan::Select(plan)) = self.prepare(text).unwrap().plan else {
            panic!("{text}: no SELECT");
        };
        let bind = |context: &mut Context<'_>| plan.bind(&self.metadata, context, None, None);
        let mut execution = self.in_context(&[], bind).unwrap();
        loop {
            let reads = execution.next_reads();
            if reads.is_empty() {
                return shown(&execution.finish().unwrap());
            }
            let mut replies = Vec::new();
            for command in reads {
                let mine = self.reply(&command);
                let stores = std::mem::replace(&mut self.stores, other.clone());
                let theirs = self.reply(&command);
                self.stores = stores;
                let merged = merge_replies(&command, &[mine, theirs]).unwrap();
                replies.push(merged.reply);
            }
            execution.feed(replies).unwrap();
        }
    }

    /// Runs a statement that must succeed.
    #[track_caller]
    pub(crate) fn ok(&mut self, text: &str) {
        if let Err(error) = self.run(text) {
            panic!("{text}: {error}");
        }
    }

    /// The rows of a statement as text: columns joined by a blank, rows by ` / `.
    #[track_caller]
    pub(crate) fn rows(&mut self, text: &str) -> String {
        self.rows_with(text, &[])
    }

    #[track_caller]
    pub(crate) fn rows_with(&mut self, text: &str, values: &[BoundValue]) -> String {
        match self.run_with(text, values) {
            Ok(Some(result)) => shown(&result),
            Ok(None) => String::new(),
            Err(error) => panic!("{text}: {error}"),
        }
    }

    /// Returns the error of a statement that must fail.
    #[track_caller]
    pub(crate) fn error(&mut self, text: &str) -> String {
        match self.run(text) {
            Ok(_) => panic!("{text}: no error"),
            Err(error) => error.to_string(),
        }
    }
}

pub(crate) fn shown(result: &ResultSet) -> String {
    let row = |row: &Vec<Option<Bytes>>| {
        let values: Vec<String> = row
            .iter()
            .zip(result.columns.iter())
            .map(|(value, column)| match value {
                Some(wire) => format_text(&column.cql_type, wire),
                None => "null".to_owned(),
            })
            .collect();
        values.join(" ")
    };
    let rows: Vec<String> = result.rows.iter().map(row).collect();
    rows.join(" / ")
}

/// Runs a script. A line `statement` must succeed, and `statement => rows` must return those rows.
#[track_caller]
pub(crate) fn run_script(db: &mut TestDb, script: &str) {
    for line in script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
    {
        match line.split_once("=>") {
            None => db.ok(line),
            Some((statement, expected)) => {
                assert_eq!(db.rows(statement.trim()), expected.trim(), "{statement}");
            }
        }
    }
}

fn decode_rows(mut page: ResultSet) -> ResultSet {
    let encoded = std::mem::take(&mut page.encoded_rows);
    let mut bytes = Bytes::from(encoded.bytes);
    let mut value = || {
        usize::try_from(bytes.get_i32())
            .ok()
            .map(|length| bytes.split_to(length))
    };
    let rows = (0..encoded.count).map(|_| page.columns.iter().map(|_| value()).collect());
    page.rows.splice(..0, rows);
    assert!(bytes.is_empty());
    page
}
