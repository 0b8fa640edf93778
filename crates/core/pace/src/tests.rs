//! Drives a window against a modelled server and a modelled shared link.

use crate::{Limits, Window};
use std::time::Duration;

const TICK_MILLIS: u64 = 10;
const TIMEOUT_MILLIS: u64 = 2_000;
const LIMITS: Limits = Limits {
    min: 1,
    initial: 16,
    max: 512,
    target: Duration::from_millis(500),
    target_max: Duration::from_millis(1_500),
    follows_distance: true,
    growth_interval: Duration::from_millis(500),
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Bottleneck {
    /// Serves requests in order, including those that the client has given up.
    Server,
    /// Divides its capacity equally among the requests that the client still waits for.
    Link,
}

struct Request {
    used: Window,
    sent_at: u64,
    work_left: f64,
    is_abandoned: bool,
}

#[derive(Debug, Default)]
struct Counts {
    replies: u64,
    timeouts: u64,
}

struct Model {
    bottleneck: Bottleneck,
    window: Window,
    requests: Vec<Request>,
    now: u64,
    /// The latency of a request without a queue, in milliseconds.
    distance: u64,
    timeout: u64,
}

impl Model {
    fn new(bottleneck: Bottleneck, limits: Limits) -> Self {
        Self {
            bottleneck,
            window: Window::new(limits),
            requests: Vec::new(),
            now: 0,
            distance: 0,
            timeout: TIMEOUT_MILLIS,
        }
    }

    /// Keeps the window full while the bottleneck serves `rate` requests a second.
    fn run(&mut self, millis: u64, rate: u64) -> Counts {
        let mut counts = Counts::default();
        for _ in 0..millis / TICK_MILLIS {
            let awaited = self.requests.iter().filter(|request| !request.is_abandoned);
            let mut in_flight = awaited.count() as u64;
            while self.window.admits(in_flight, 1) {
                in_flight += 1;
                self.requests.push(Request {
                    used: self.window,
                    sent_at: self.now,
                    work_left: 1.0,
                    is_abandoned: false,
                });
            }
            self.now += TICK_MILLIS;
            self.serve((rate * TICK_MILLIS) as f64 / 1_000.0);
            self.collect(&mut counts);
        }
        counts
    }

    fn serve(&mut self, mut capacity: f64) {
        let has_arrived = |request: &&mut Request| request.sent_at + self.distance <= self.now;
        let arrived: Vec<_> = self.requests.iter_mut().filter(has_arrived).collect();
        let share = capacity / arrived.len() as f64;
        for request in arrived {
            let work = match self.bottleneck {
                Bottleneck::Server => capacity.min(request.work_left),
                Bottleneck::Link => share,
            };
            request.work_left -= work;
            capacity -= work;
        }
    }

    fn collect(&mut self, counts: &mut Counts) {
        self.requests.retain_mut(|request| {
            let took = self.now - request.sent_at;
            let is_done = request.work_left < 1e-9;
            if request.is_abandoned {
                return !is_done;
            }
            if is_done {
                counts.replies += 1;
                self.window
                    .on_reply(&request.used, 1, Duration::from_millis(took));
            } else if took >= self.timeout {
                counts.timeouts += 1;
                self.window.on_overload(&request.used);
                request.is_abandoned = true;
                return self.bottleneck == Bottleneck::Server;
            }
            !is_done
        });
    }
}

const BOTTLENECKS: [Bottleneck; 2] = [Bottleneck::Server, Bottleneck::Link];

#[test]
fn fixed_window_collapses_in_the_model() {
    for bottleneck in BOTTLENECKS {
        let mut model = Model::new(bottleneck, Limits { min: 512, ..LIMITS });
        model.run(2_000, 20);
        assert_eq!(model.run(10_000, 20).replies, 0);
    }
}

#[test]
fn window_converges_to_a_slow_bottleneck_without_timeouts() {
    for bottleneck in BOTTLENECKS {
        for rate in [10, 20, 200] {
            let counts = Model::new(bottleneck, LIMITS).run(60_000, rate);
            assert_eq!(counts.timeouts, 0, "{bottleneck:?} at {rate}");
            assert!(counts.replies >= 55 * rate, "{counts:?} at {rate}");
        }
    }
}

#[test]
fn window_is_full_after_six_round_trips_to_a_fast_server() {
    for distance in [10, 100, 700] {
        let mut model = Model::new(Bottleneck::Server, LIMITS);
        model.distance = distance;
        model.run(6 * distance, 1_000_000);
        assert_eq!(model.window.size(), LIMITS.max, "{distance} ms");
    }
}

#[test]
fn window_survives_a_sudden_slowdown_and_recovers() {
    for bottleneck in BOTTLENECKS {
        let mut model = Model::new(bottleneck, LIMITS);
        model.run(1_000, 100_000);
        let slowdown = model.run(60_000, 20);
        assert!(slowdown.timeouts < 2 * LIMITS.max, "{slowdown:?}");
        let slow = model.run(60_000, 20);
        assert!(slow.timeouts == 0 && slow.replies >= 1_100, "{slow:?}");
        model.run(5_000, 100_000);
        assert_eq!(model.window.size(), LIMITS.max);
    }
}

#[test]
fn latency_that_no_queue_causes_does_not_keep_the_window_small() {
    let mut model = Model::new(Bottleneck::Server, LIMITS);
    model.run(1_000, 100_000);
    model.distance = 700;
    model.run(40_000, 100_000);
    assert_eq!(model.window.size(), LIMITS.max);
}

/// Returns a model of a server whose own timeout does not include the distance.
fn distant_server(distance: u64) -> Model {
    Model {
        distance,
        timeout: distance + TIMEOUT_MILLIS,
        ..Model::new(Bottleneck::Server, LIMITS)
    }
}

#[test]
fn distance_beyond_the_highest_target_does_not_shrink_the_window() {
    for distance in [1_300, 1_600, 4_000] {
        let mut model = distant_server(distance);
        assert!(model.run(14 * distance, 1_000_000).replies >= 500);
        model.run(10 * distance, 1_000_000);
        assert_eq!(model.window.size(), LIMITS.max, "{distance} ms");
    }
}

#[test]
fn distant_server_is_not_overloaded() {
    for distance in [1_300, 1_600, 4_000] {
        let mut model = distant_server(distance);
        assert_eq!(model.run(120_000, 20).timeouts, 0, "{distance} ms");
        let counts = model.run(60_000, 20);
        assert!(
            counts.timeouts == 0 && counts.replies >= 1_100,
            "{counts:?}"
        );
    }
}

#[test]
fn target_follows_a_change_of_distance_in_both_directions() {
    let mut model = distant_server(1_600);
    model.distance = 0;
    model.run(1_000, 100_000);
    model.distance = 1_600;
    model.run(90_000, 100_000);
    assert_eq!(model.window.size(), LIMITS.max);
    model.distance = 0;
    model.run(3_000, 100_000);
    model.run(120_000, 20);
    assert!(model.window.size() <= 10);
}

#[test]
fn timeouts_of_one_round_shrink_the_window_once() {
    let used = Window::new(LIMITS);
    let mut window = used;
    for _ in 0..16 {
        window.on_overload(&used);
    }
    assert_eq!(window.size(), 2);
}

#[test]
fn unused_window_does_not_grow() {
    let used = Window::new(LIMITS);
    let mut window = used;
    for _ in 0..100 {
        window.on_reply(&used, 0, Duration::from_millis(1));
    }
    assert_eq!(window.size(), LIMITS.initial);
}
