//! Runs the scheduler in front of a model of a node.

use super::window::SIZE_MIN;
use super::*;

const STAGE: Stage = Stage::Coordinator;
const WEB: Priority = priority(1, 1_000, Some(WorkloadType::Interactive));
const JOBS: Priority = priority(2, 100, Some(WorkloadType::Batch));
const SECONDS: u64 = 6;

const fn priority(id: u8, shares: u32, workload_type: Option<WorkloadType>) -> Priority {
    Priority {
        level: ServiceLevelId(id),
        shares,
        workload_type,
    }
}

/// A node that serves 10,000 requests per second in order of arrival. Each then waits for `latency_micros`.
struct Model {
    /// A waiting request is represented by its time of arrival.
    scheduler: Scheduler<u64>,
    latency_micros: u64,
    busy_until: u64,
    /// The end, the arrival and the ticket of each running request.
    running: std::collections::VecDeque<(u64, u64, Ticket)>,
}

impl Model {
    const SERVICE_MICROS: u64 = 100;

    fn start(&mut self, arrived: u64, ticket: Ticket) {
        self.busy_until = self.busy_until.max(ticket.started.0) + Self::SERVICE_MICROS;
        self.running
            .push_back((self.busy_until + self.latency_micros, arrived, ticket));
    }

    /// Offers each level's requests per second. Returns the sorted latencies of those that end after the first two
    /// seconds.
    fn run<const N: usize>(latency_micros: u64, loads: [(Priority, u64); N]) -> [Vec<u64>; N] {
        let mut model = Self {
            scheduler: Scheduler::new(4_096, |_| false),
            latency_micros,
            busy_until: 0,
            running: std::collections::VecDeque::new(),
        };
        let mut latencies = loads.map(|_| Vec::new());
        for now in (0..SECONDS * 1_000_000).step_by(50) {
            while let Some(&(end, arrived, ticket)) = model.running.front()
                && end <= now
            {
                model.running.pop_front();
                model.scheduler.finish(ticket, Monotonic(now));
                let index = loads.iter().position(|load| load.0.level == ticket.level);
                if now >= 2_000_000 {
                    latencies[index.unwrap()].push(now - arrived);
                }
            }
            while let Some((arrived, ticket)) = model.scheduler.start_next(STAGE, Monotonic(now)) {
                model.start(arrived, ticket);
            }
            for (priority, rate) in loads {
                for _ in now * rate / 1_000_000..(now + 50) * rate / 1_000_000 {
                    let admission = model
                        .scheduler
                        .enter(STAGE, priority, Monotonic(now), || now);
                    if let Admission::Start(ticket) = admission {
                        model.start(now, ticket);
                    }
                }
            }
        }
        for level in &mut latencies {
            level.sort_unstable();
        }
        latencies
    }
}

fn rate(latencies: &[u64]) -> u64 {
    latencies.len() as u64 / (SECONDS - 2)
}

fn p99(latencies: &[u64]) -> u64 {
    latencies[latencies.len() * 99 / 100]
}

#[test]
fn interactive_level_keeps_its_latency_and_batch_gets_the_rest() {
    for latency_micros in [1_000, 20_000] {
        let [alone] = Model::run(latency_micros, [(WEB, 1_000)]);
        let [web, jobs] = Model::run(latency_micros, [(WEB, 1_000), (JOBS, 30_000)]);
        assert!(rate(&web) >= 990, "{}", rate(&web));
        assert!(p99(&web) <= 3 * p99(&alone), "{}", p99(&web));
        assert!(rate(&jobs) >= 8_000, "{}", rate(&jobs));
    }
}

#[test]
fn saturating_levels_divide_the_capacity_by_their_shares() {
    let loads = [
        (priority(1, 300, None), 30_000),
        (priority(2, 100, None), 30_000),
    ];
    let [large, small] = Model::run(1_000, loads).map(|latencies| rate(&latencies));
    assert!(large + small >= 9_500, "{large} + {small}");
    assert!(
        (27..=33).contains(&(10 * large / small)),
        "{large}, {small}"
    );
}

#[test]
fn interactive_flood_leaves_batch_its_share() {
    let [_, jobs] = Model::run(1_000, [(WEB, 30_000), (JOBS, 30_000)]);
    assert!((800..1_000).contains(&rate(&jobs)), "{}", rate(&jobs));
}

/// Returns a scheduler whose window is full. A waiting request is `true` if it is abandoned.
fn full(waiting_max: usize) -> Scheduler<bool> {
    let mut scheduler = Scheduler::new(waiting_max, |is_abandoned: &bool| *is_abandoned);
    scheduler.enter(Stage::Replica, WEB, Monotonic(0), || false);
    for _ in 0..SIZE_MIN {
        let admission = scheduler.enter(STAGE, JOBS, Monotonic(0), || false);
        assert!(matches!(admission, Admission::Start(ticket) if ticket.must_yield()));
    }
    scheduler
}

#[test]
fn only_active_level_never_waits() {
    let mut scheduler = full(10);
    let later = Monotonic(0).after(ACTIVE_TIME);
    let admission = scheduler.enter(STAGE, JOBS, Monotonic(0), || false);
    assert_eq!(admission, Admission::Wait);
    assert!(scheduler.start_next(STAGE, later).is_some());
    for _ in 0..1_000 {
        let admission = scheduler.enter(STAGE, JOBS, later, || false);
        assert!(matches!(admission, Admission::Start(ticket) if !ticket.must_yield()));
    }
}

#[test]
fn full_queue_refuses_only_its_level_and_stage() {
    let mut scheduler = full(2);
    let mut enter = |stage, priority, is_abandoned: bool| {
        scheduler.enter(stage, priority, Monotonic(0), || is_abandoned)
    };
    for is_abandoned in [true, true, true, false, false] {
        assert_eq!(enter(STAGE, JOBS, is_abandoned), Admission::Wait);
    }
    assert_eq!(enter(STAGE, JOBS, false), Admission::Refuse);
    assert!(matches!(enter(STAGE, WEB, false), Admission::Start(_)));
    assert!(matches!(
        enter(Stage::Replica, JOBS, false),
        Admission::Start(_)
    ));
}

#[test]
fn stalled_requests_do_not_block_their_level() {
    let mut scheduler = full(10);
    scheduler.enter(STAGE, JOBS, Monotonic(0), || false);
    assert!(scheduler.start_next(STAGE, Monotonic(99_000)).is_none());
    assert!(scheduler.start_next(STAGE, Monotonic(100_000)).is_some());
    assert_eq!(scheduler.waiting(STAGE, JOBS.level), 0);
}
