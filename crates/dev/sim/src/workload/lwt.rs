//! The LWT workload: conditional inserts, updates and deletes, and serial reads. A client resolves an unknown
//! outcome by retrying or with `SETTLE`.

use super::call::Call;
use super::{Answer, CLIENT_TIMEOUT, Client, execute, is_refusal, summary};
use crate::checkers::receipts::Action;
use crate::cluster::{Cluster, NoAnswer};
use crate::history::{Decision, LwtOperation, Partition, ROWS, Verdict, integer};
use crate::plan::NodeIndex;
use quorate_request::{Operation, Options, Outcome, Response};
use quorate_types::sync::lock;
use quorate_types::{ConsistencyLevel, RequestError};
use std::time::Duration;

/// The index by which the receipt checker names the table.
pub(crate) const TABLE: usize = 20;
/// The CREATE statement of the LWT table.
pub(crate) const CREATE: &str = "CREATE TABLE IF NOT EXISTS ks.decided \
     (pk int, ck int, s bigint static, v bigint, PRIMARY KEY (pk, ck))";
/// The number of partitions in use at one time.
const PARTITIONS: i64 = 2;
/// The number of requests after which a partition is retired, so that the linearizability search stays
/// feasible.
const REQUESTS_MAX: usize = 60;
/// The maximum number of attempts for a request, and for resolving its outcome.
const ATTEMPTS: u32 = 5;

/// Returns the `[applied]` flag of a response, if it has one, and its other non-null values in order.
fn values_of(answer: &Answer) -> Result<(Option<bool>, Vec<i64>), String> {
    let Ok(Ok(Response {
        outcome: Outcome::Rows(page),
        ..
    })) = answer
    else {
        return Err(summary(answer));
    };
    let is_verdict = page
        .columns
        .first()
        .is_some_and(|one| one.name == "[applied]");
    let first = page.rows.first().and_then(|row| row.first()?.as_deref());
    let is_applied = is_verdict.then(|| first == Some(&[1]));
    let values = page.rows.iter().flat_map(|row| {
        let values = row.iter().skip(usize::from(is_verdict));
        values.filter_map(|value| integer(value.as_deref()?))
    });
    Ok((is_applied, values.collect()))
}

impl LwtOperation {
    const fn action(self, partition: i64) -> Action {
        match self {
            Self::Read => Action::Read(None),
            _ => Action::change(TABLE, partition),
        }
    }

    /// Returns the operation as CQL.
    fn text(self, partition: i64) -> String {
        let replace = |row: i64, old: i64, value: i64| {
            format!(
                "UPDATE ks.decided SET v = {value} WHERE pk = {partition} AND ck = {row} IF v = {old}"
            )
        };
        match self {
            Self::Insert { row, value } => format!(
                "INSERT INTO ks.decided (pk, ck, v) VALUES ({partition}, {row}, {value}) IF NOT EXISTS"
            ),
            Self::Replace { row, old, value } => replace(row, old, value),
            Self::Remove { row } => {
                format!("DELETE FROM ks.decided WHERE pk = {partition} AND ck = {row} IF EXISTS")
            }
            Self::Both {
                row,
                old,
                value,
                other,
            } => format!(
                "BEGIN BATCH {}; INSERT INTO ks.decided (pk, ck, v) VALUES ({partition}, {other}, {value}); APPLY BATCH",
                replace(row, old, value)
            ),
            Self::Share { old, value } => {
                let old = old.map_or("null".to_owned(), |old| old.to_string());
                format!("UPDATE ks.decided SET s = {value} WHERE pk = {partition} IF s = {old}")
            }
            Self::Read => format!("SELECT ck, v, s FROM ks.decided WHERE pk = {partition}"),
        }
    }
}

impl Client {
    /// Runs a random LWT or serial read, and records its outcome.
    pub(super) async fn run_lwt(&mut self) {
        let cluster = self.cluster.clone();
        let (partition, state) = self.partition();
        let operation = self.random_operation(&state);
        let text = operation.text(partition);
        let index = {
            let mut history = lock(cluster.history());
            let decisions = history.decisions.entry(partition).or_default();
            decisions.push(Decision {
                invoked: self.now(),
                completed: None,
                operation,
                verdict: Verdict::Unknown,
                ticket: None,
            });
            decisions.len() - 1
        };
        let serial = serial_level(&cluster);
        let commit = self.rng.pick(&cluster.plan().write_levels).copied();
        let commit = commit.unwrap_or(ConsistencyLevel::Quorum);
        let mut options = Options {
            consistency: Some(if operation == LwtOperation::Read {
                serial
            } else {
                commit
            }),
            serial_consistency: Some(serial),
            ..Options::default()
        };
        if operation != LwtOperation::Read && self.rng.chance(0.5) {
            options.operation = Some(Operation {
                id: self.new_idempotency_key(),
                is_repeated: false,
                may_repeat_silently: false,
                is_first: true,
            });
        }
        let executor = cluster.executor();
        let mut ticket = None;
        for _ in 0..ATTEMPTS {
            let node = self.random_node();
            let call = Call::new(operation.action(partition), text.clone(), options.clone());
            let (answer, has_failed) = self.ask(node, call).await;
            let (client, result) = (self.number, summary(&answer));
            if let Ok(Err(RequestError::ConditionalUnknown { ticket: given, .. })) = &answer {
                ticket = Some(given.clone());
            }
            let is_again = options
                .operation
                .is_some_and(|operation| operation.is_repeated);
            let mut verdict = verdict_of(&answer, operation);
            if has_failed {
                verdict = Verdict::Never;
            }
            if is_again && verdict == Verdict::Never && !is_final(&answer) {
                // A rejected retry does not determine the outcome of earlier attempts.
                verdict = Verdict::Unknown;
            }
            executor.note(format_args!(
                "c{client} n{node} {text} {is_again}: {result} {verdict:?}"
            ));
            let is_known = verdict != Verdict::Unknown;
            record(&cluster, (partition, index), verdict, ticket.clone());
            if is_known {
                return;
            }
            let Some(operation) = &mut options.operation else {
                break;
            };
            operation.is_repeated = true;
            let pause = Duration::from_millis(self.rng.between(1, 1_500));
            executor.sleep(pause).await;
        }
        let Some(ticket) = ticket else { return };
        for _ in 0..ATTEMPTS {
            let pause = Duration::from_millis(self.rng.between(1, 1_500));
            executor.sleep(pause).await;
            let node = self.random_node();
            if settle(&cluster, node, (partition, index), &ticket)
                .await
                .is_ok()
            {
                return;
            }
        }
    }

    /// Returns a random active partition, and its state according to the LWTs known to be applied.
    fn partition(&mut self) -> (i64, Partition) {
        let mut partition = self.rng.below(PARTITIONS as u64) as i64;
        let history = lock(self.cluster.history());
        loop {
            match history.decisions.get(&partition) {
                None => return (partition, Partition::default()),
                Some(decisions) if decisions.len() < REQUESTS_MAX => {
                    let applied = decisions
                        .iter()
                        .filter(|one| one.verdict == Verdict::Applied);
                    let state = applied.fold(Partition::default(), |state, one| {
                        one.operation.apply(partition, &state).unwrap_or(state)
                    });
                    return (partition, state);
                }
                Some(_) => partition += PARTITIONS,
            }
        }
    }

    fn random_operation(&mut self, state: &Partition) -> LwtOperation {
        self.values += 1;
        let value = (self.values << 8 | self.number) as i64;
        let row = self.rng.index(ROWS);
        // Sometimes use a wrong expected value.
        let known = state.rows.get(row).copied().flatten();
        let old = known.filter(|_| self.rng.chance(0.9)).unwrap_or(1);
        let other = ((row + 1) % ROWS) as i64;
        let row = row as i64;
        match self.rng.below(10) {
            0 | 1 => LwtOperation::Read,
            2 => LwtOperation::Remove { row },
            3 => LwtOperation::Share {
                old: state.shared,
                value,
            },
            4 => LwtOperation::Both {
                row,
                old,
                value,
                other,
            },
            5 | 6 => LwtOperation::Insert { row, value },
            _ if known.is_none() => LwtOperation::Insert { row, value },
            _ => LwtOperation::Replace { row, old, value },
        }
    }
}

/// Returns the serial consistency level. All clients of a run use the same one, because SERIAL and
/// LOCAL_SERIAL are not linearizable with respect to each other.
fn serial_level(cluster: &Cluster) -> ConsistencyLevel {
    if cluster.plan().seed.is_multiple_of(4) && cluster.plan().datacenters == 1 {
        ConsistencyLevel::LocalSerial
    } else {
        ConsistencyLevel::Serial
    }
}

/// Returns true if the error is final for the idempotency key, so that it also covers earlier attempts.
const fn is_final(answer: &Answer) -> bool {
    matches!(answer, Ok(Err(RequestError::ConditionalTimeout { .. })))
}

fn verdict_of(answer: &Answer, operation: LwtOperation) -> Verdict {
    match answer {
        Err(NoAnswer::NotConnected) => return Verdict::Never,
        Ok(Err(RequestError::ConditionalTimeout { is_applied, .. })) => {
            return if *is_applied {
                Verdict::Applied
            } else {
                Verdict::Never
            };
        }
        Ok(Err(error)) if error.to_string().contains("no longer recorded") => {
            return Verdict::Unknown;
        }
        Ok(Err(error)) if is_refusal(error) => return Verdict::Never,
        _ => {}
    }
    match values_of(answer) {
        Ok((Some(true), _)) => Verdict::Applied,
        Ok((_, values)) => Verdict::Shown(values),
        Err(_) if operation == LwtOperation::Read => Verdict::Never,
        Err(_) => Verdict::Unknown,
    }
}

fn record(
    cluster: &Cluster,
    (partition, index): (i64, usize),
    verdict: Verdict,
    ticket: Option<String>,
) {
    let now = cluster.executor().now_micros();
    let mut history = lock(cluster.history());
    let decisions = history.decisions.get_mut(&partition);
    if let Some(decision) = decisions.and_then(|all| all.get_mut(index)) {
        decision.completed = (verdict != Verdict::Unknown).then_some(now);
        decision.verdict = verdict;
        decision.ticket = ticket;
    }
}

/// Resolves the outcome of an LWT with `SETTLE`.
async fn settle(
    cluster: &Cluster,
    node: NodeIndex,
    decision: (i64, usize),
    ticket: &str,
) -> Result<(), String> {
    let text = format!("SETTLE {ticket}");
    let asked = |node| execute(node, false, text, Vec::new(), Options::default());
    let answer = cluster.request(node, CLIENT_TIMEOUT, asked).await;
    let result = summary(&answer);
    let settled = values_of(&answer);
    let executor = cluster.executor();
    executor.note(format_args!(
        "n{node} settles {decision:?}: {result} {settled:?}"
    ));
    let (is_applied, _) = settled?;
    let verdict = if is_applied == Some(true) {
        Verdict::Applied
    } else {
        Verdict::Never
    };
    record(cluster, decision, verdict, None);
    Ok(())
}

/// Resolves the remaining unknown outcomes. Then reads every partition, serially and from all remaining
/// replicas.
pub(crate) async fn settle_finally(
    cluster: &Cluster,
    random_node: &mut impl FnMut() -> NodeIndex,
) -> Result<(), String> {
    let open: Vec<_> = {
        let history = lock(cluster.history());
        let decisions = history.decisions.iter().flat_map(|(partition, all)| {
            let all = all.iter().enumerate();
            all.filter_map(|(index, one)| Some(((*partition, index), one.ticket.clone()?)))
        });
        decisions.collect()
    };
    for (decision, ticket) in open {
        match settle(cluster, random_node(), decision, &ticket).await {
            // Replicas lose their record of outcomes when they restart.
            Err(why) if !why.contains("no longer recorded") => return Err(why),
            _ => {}
        }
    }
    let partitions: Vec<i64> = lock(cluster.history()).decisions.keys().copied().collect();
    for partition in partitions {
        for level in [serial_level(cluster), cluster.full_read_level()] {
            let options = Options {
                consistency: Some(level),
                ..Options::default()
            };
            let (invoked, text) = (
                cluster.executor().now_micros(),
                LwtOperation::Read.text(partition),
            );
            let asked = |node| execute(node, false, text, Vec::new(), options);
            let (_, values) =
                values_of(&cluster.request(random_node(), CLIENT_TIMEOUT, asked).await)?;
            let mut history = lock(cluster.history());
            let decisions = history.decisions.entry(partition).or_default();
            decisions.push(Decision {
                invoked,
                completed: Some(cluster.executor().now_micros()),
                operation: LwtOperation::Read,
                verdict: Verdict::Shown(values),
                ticket: None,
            });
        }
    }
    Ok(())
}
