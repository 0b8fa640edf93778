//! Builds the receipt of an LWT or serial read from its leader's answer, and its entry in the slow-query log.

use super::{LwtService, SerialRequest};
use crate::World;
use quorate_cluster::{Access, Level, Replica, ReplicaSet};
use quorate_coordinator::{
    Answer as ReplicaAnswer, Decision, Guarantee, Guarantees, Receipt, ReplicaReceipt, Scope, Step,
};
use quorate_data::paxos_state::{Answer, RoundReport};
use quorate_diagnostics::requests::{LOCK_WAIT, LWT_QUEUE};
use quorate_lwt::{STEPS_BEFORE_PROPOSAL, Voters};
use quorate_types::{ConsistencyLevel, HostId, Token, WriteTimestamp};
use std::sync::Arc;
use std::time::Duration;

/// The steps whose times a leader reports, as far as the request reached them.
const LEADER_STEPS: [&str; 5] = [
    "prepare",
    Step::EVALUATE,
    "accept on leader",
    "propose",
    "commit",
];

/// The names of the same steps in the slow-query log.
const SLOW_QUERY_STEPS: [&str; 5] = [
    LWT_QUEUE,
    "LWT evaluate",
    "LWT accept on leader",
    "LWT propose",
    "LWT commit",
];

impl<W: World> LwtService<W> {
    /// Returns the receipt for any answer, or `None` if the table does not exist. The last leader was asked
    /// `sent_after` the start of the request.
    pub(super) fn receipt(
        &self,
        request: &SerialRequest,
        answer: &Answer,
        is_settle: bool,
        sent_after: Duration,
    ) -> Option<Box<Receipt>> {
        let (metadata, instance) = (&request.metadata, &request.instance);
        let voters = Voters::of(metadata, instance).ok()?;
        let set = metadata.replicas_in(instance.table, Token::of_key(&instance.key))?;
        let no_round = RoundReport::default();
        let report = report_in(answer).unwrap_or(&no_round);
        // A round may propose the changes of other requests only.
        let wrote = has_proposed(report) && !matches!(answer, Answer::Rows(..));
        // The reported replicas have applied the write. Otherwise they have only promised or accepted.
        let committed = report.ballot.filter(|_| has_committed(report));

        let holders = committed
            .filter(|ballot| self.reports_holders(request, ballot.proposer))
            .map(|_| report.hosts.as_slice());
        let is_up = self.context.liveness_check();
        // By this time the leader had the replies that it counted.
        let counted = if wrote {
            report.steps.last()
        } else {
            report.steps.first()
        };
        let took = sent_after + Duration::from_micros(counted.copied().unwrap_or(0));
        // A commit goes to all datacenters, whichever replicas vote.
        let is_involved =
            |one: &&Arc<Replica>| committed.is_some() || voters.electorate.contains(one.host_id);
        let replicas = set.all().filter(is_involved).map(|replica| {
            let (has_answered, alive) = (
                report.hosts.contains(&replica.host_id),
                is_up(replica.host_id),
            );
            let asked = has_answered || wrote && alive;
            ReplicaReceipt {
                answer: has_answered.then_some(match committed {
                    Some(_) => ReplicaAnswer::Acknowledged,
                    None => ReplicaAnswer::Data,
                }),
                asked,
                took: if asked { took } else { Duration::ZERO },
                ..ReplicaReceipt::not_asked(replica, alive)
            }
        });
        let (level, block_for) = requirement(request, answer, report, &voters, wrote);
        Some(Box::new(Receipt {
            replication_factor: set.natural.iter().filter(is_involved).count() as u32,
            block_for,
            answered: report.received,
            replicas: replicas.collect(),
            timestamp: report.ballot.filter(|_| wrote).map(|ballot| {
                WriteTimestamp::saturating(i64::try_from(ballot.micros).unwrap_or(i64::MAX))
            }),
            steps: steps(request, report, sent_after),
            decision: report.ballot.map(|ballot| Decision {
                serial_level: request.serial_level,
                ballot,
                round_trips: report.round_trips,
                contentions: report.contentions,
            }),
            guarantees: guarantees(request, &set, answer, holders, is_settle),
            min_level: set
                .minimum_level(Access::Write)
                .filter(|_| !level.is_serial()),
            ..Receipt::new(metadata.epoch, level)
        }))
    }

    /// Returns whether a leader reports only the replicas that have applied a write. Earlier releases include those
    /// that have accepted it.
    fn reports_holders(&self, request: &SerialRequest, leader: HostId) -> bool {
        let metadata = &request.metadata;
        let build = metadata
            .nodes
            .get(&leader)
            .map_or(Level::FIRST, |node| Level::of_build(&node.build));
        leader == self.context.me() || build.max(metadata.level) >= Level::CONSISTENCY
    }
}

/// Reports a delayed attempt to the recorder. The leader times its steps, but not the individual replicas.
#[cold]
pub(super) fn record_times(
    request: &SerialRequest,
    leader: HostId,
    answer: Option<&Answer>,
    sent_after: Duration,
    ended: Duration,
) {
    let recorder = &request.recorder;
    recorder.end_step("plan", request.compiled_after);
    recorder.end_step("LWT leader", sent_after);
    let role = answer.map_or("leader, failed", |_| "leader");
    recorder.waited_for(leader, role, ended.saturating_sub(sent_after));
    let mut last_step = "LWT leader";
    match answer {
        Some(Answer::LockTimeout) => last_step = LOCK_WAIT,
        Some(Answer::Step(.., micros @ 1..)) => {
            let waited = sent_after + Duration::from_micros(*micros);
            recorder.end_step(LOCK_WAIT, ended.min(waited));
        }
        _ => {}
    }
    if let Some(report) = answer.and_then(report_in) {
        for (name, micros) in SLOW_QUERY_STEPS.into_iter().zip(&report.steps) {
            recorder.end_step(name, ended.min(sent_after + Duration::from_micros(*micros)));
        }
        if !matches!(
            answer,
            Some(Answer::Applied(_) | Answer::Rows(..) | Answer::Step(..))
        ) {
            last_step = "LWT unfinished round";
        }
    }
    recorder.end_step(last_step, ended);
    if let Some(answer) = answer {
        record_contention(request, answer, ended.saturating_sub(sent_after));
    }
}

/// Reports the time for which an attempt that `took` this long has waited for other requests to its partition.
#[cold]
pub(super) fn record_contention(request: &SerialRequest, answer: &Answer, took: Duration) {
    let for_lock = match answer {
        Answer::LockTimeout => took,
        Answer::Step(.., micros) => Duration::from_micros(*micros),
        _ => Duration::ZERO,
    };
    let prepared = match (
        answer,
        report_in(answer).and_then(|report| report.steps.first()),
    ) {
        (_, Some(micros)) => Duration::from_micros(*micros),
        // The request has timed out before any round took it.
        (Answer::NotApplied(report), None) if report.ballot.is_none() => took,
        _ => Duration::ZERO,
    };
    let in_queue = prepared.saturating_sub(for_lock);
    // Every attempt has a prepare phase, so a small share of the time is no sign of a queue.
    if !for_lock.is_zero() || in_queue > took / 2 {
        let instance = &request.instance;
        request
            .recorder
            .waited_for_partition(instance.table, &instance.key, for_lock, in_queue);
    }
}

/// Returns the guarantees of an answer. `holders` are the replicas that have applied the write, if they are known.
fn guarantees(
    request: &SerialRequest,
    set: &ReplicaSet,
    answer: &Answer,
    holders: Option<&[HostId]>,
    is_settle: bool,
) -> Guarantees {
    let instance = &request.instance;
    let scope = instance.datacenter.as_ref().map_or(Scope::Cluster, |name| {
        Scope::Datacenter(Arc::from(&*String::from_utf8_lossy(name)))
    });
    let mut guarantees = match (answer, holders) {
        (Answer::Applied(_), Some(holders)) => {
            Guarantees::of_write(&request.metadata, instance.table, set, holders)
        }
        (Answer::Applied(_) | Answer::Rows(..), _) => Guarantees::default(),
        _ => return Guarantees::default(),
    };
    if matches!(answer, Answer::Rows(..)) && !is_settle {
        guarantees.add(Guarantee::ReadAfterWrite(scope.clone()));
    }
    guarantees.add(Guarantee::Linearizable(scope));
    guarantees
}

/// Returns the level of the last phase that the request reached, and the number of replicas that it requires.
fn requirement(
    request: &SerialRequest,
    answer: &Answer,
    report: &RoundReport,
    voters: &Voters,
    wrote: bool,
) -> (ConsistencyLevel, u32) {
    match answer {
        Answer::Unavailable {
            level, required, ..
        } if level.is_serial() => (*level, *required),
        Answer::Unavailable { required, .. } => (request.level, *required),
        _ if wrote => (request.level, report.block_for),
        // The consistency level for writes does not apply if nothing was written.
        _ => (request.serial_level, report.block_for.max(voters.needed())),
    }
}

/// Returns whether the request's last round made a proposal.
pub(super) fn has_proposed(report: &RoundReport) -> bool {
    report.steps.len() > STEPS_BEFORE_PROPOSAL
}

/// Returns whether the request's last round committed it.
pub(super) fn has_committed(report: &RoundReport) -> bool {
    report.steps.len() == LEADER_STEPS.len()
}

pub(super) const fn report_in(answer: &Answer) -> Option<&RoundReport> {
    match answer {
        Answer::Applied(report)
        | Answer::AppliedLate(report)
        | Answer::Rows(_, report)
        | Answer::Step(_, report, _)
        | Answer::NotApplied(report)
        | Answer::Unknown(report) => Some(report),
        _ => None,
    }
}

fn steps(request: &SerialRequest, report: &RoundReport, sent_after: Duration) -> Vec<Step> {
    let here = [
        ("receive", Duration::ZERO),
        ("bind values", request.compiled_after),
        ("forward to leader", sent_after),
    ];
    let times = report
        .steps
        .iter()
        .map(|micros| sent_after + Duration::from_micros(*micros));
    let steps = here.into_iter().chain(LEADER_STEPS.into_iter().zip(times));
    steps
        .map(|(name, done_after)| Step { name, done_after })
        .collect()
}
