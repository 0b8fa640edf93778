//! Scripted tests of one node's gossip state machine.

use crate::*;
use quorate_types::{Endpoint, HostId, Monotonic};
use std::time::Duration;
use uuid::Uuid;

const WALL: WallSeconds = WallSeconds(1_000_000);

fn host(name: char) -> HostId {
    HostId(Uuid::from_u128(u128::from(u32::from(name))))
}

fn name(host: HostId) -> char {
    char::from_u32(host.0.as_u128() as u32).unwrap()
}

fn address(name: char) -> Endpoint {
    format!("{name}:7000").parse().unwrap()
}

/// Node `a`, in generation 100, at some second.
struct Node {
    gossip: Gossip,
    now: Monotonic,
    out: Vec<String>,
}

impl Node {
    fn new() -> Self {
        let app_states = [
            (ApplicationState::InternodeAddress, "a:7000".to_owned()),
            (ApplicationState::Rack, "r1".to_owned()),
        ];
        let config = Config::new("q", host('a'));
        Self {
            gossip: Gossip::new(config, Generation(100), app_states),
            now: Monotonic(0),
            out: Vec::new(),
        }
    }

    fn deliver(&mut self, from: char, message: Message) {
        let effects = self.gossip.receive(self.now, WALL, &address(from), message);
        self.note(effects);
    }

    fn note(&mut self, effects: Vec<Effect>) {
        for effect in effects {
            self.out.push(show(effect));
        }
    }

    /// Runs one word of a script: `b5.9` is a delta of b with generation 5, heartbeat 9 and its address;
    /// `b5.9:Load=3@8` adds an application state; `b5.9>7` holds only versions after 7; `echo:b5` is b's echo reply
    /// in generation 5; `+30` advances 30 seconds with a tick at each; `sleep30` advances them and then ticks once;
    /// `forget:b` removes b; `broken:b` and `refused:b` report a connection failure.
    fn step(&mut self, word: &str) {
        if let Some(seconds) = word.strip_prefix('+') {
            for _ in 0..seconds.parse::<u64>().unwrap() {
                self.sleep(1);
            }
        } else if let Some(seconds) = word.strip_prefix("sleep") {
            self.sleep(seconds.parse().unwrap());
        } else if let Some(reply) = word.strip_prefix("echo:") {
            let (who, generation) = reply.split_at(1);
            let message = Message::EchoReply {
                host: host(who.chars().next().unwrap()),
                generation: Generation(generation.parse().unwrap()),
            };
            self.deliver(who.chars().next().unwrap(), message);
        } else if let Some(who) = word.strip_prefix("broken:") {
            self.suspect(who, false);
        } else if let Some(who) = word.strip_prefix("refused:") {
            self.suspect(who, true);
        } else if let Some(who) = word.strip_prefix("forget:") {
            self.gossip.remove_peer(host(who.chars().next().unwrap()));
        } else {
            let deltas = vec![delta(word)];
            self.deliver('z', Message::Ack2 { deltas });
        }
    }

    fn suspect(&mut self, who: &str, is_refused: bool) {
        let at = address(who.chars().next().unwrap());
        let effects = self.gossip.suspect(self.now, &at, is_refused);
        self.note(effects);
    }

    /// Advances time and ticks once. The seed list is empty, and gossip sent to peers is not recorded.
    fn sleep(&mut self, seconds: u64) {
        self.now = self.now.after(Duration::from_secs(seconds));
        let effects = self.gossip.tick(self.now, WALL, &mut || 0, &[]);
        let mut effects = effects;
        effects.retain(|effect| !matches!(effect, Effect::Send { .. }));
        self.note(effects);
    }
}

/// Returns the round in which a peer that answers no request is marked down, although its heartbeats arrive.
fn round_of_conviction(answers_echoes: bool) -> Option<u64> {
    let mut node = Node::new();
    node.step("b5.2");
    node.step("echo:b5");
    (1..100).find(|round| {
        node.step("+1");
        node.step(&format!("b5.{}", round + 2));
        let effects = node.gossip.convict_unreachable(|_| true);
        if answers_echoes && matches!(effects[..], [Effect::Send { .. }]) {
            node.step("echo:b5");
        }
        effects == [Effect::Down(host('b'))]
    })
}

#[test]
fn peer_behind_a_broken_link_is_marked_down() {
    assert_eq!(round_of_conviction(false), Some(19));
}

#[test]
fn silent_peer_that_answers_echoes_stays_up() {
    assert_eq!(round_of_conviction(true), None);
}

/// Reads `b5.9:Load=3@8>7`.
fn delta(word: &str) -> Delta {
    let (word, newer_than) = match word.split_once('>') {
        Some((word, newer_than)) => (word, newer_than.parse().unwrap()),
        None => (word, 0),
    };
    let (version, app_state) = match word.split_once(':') {
        Some((version, app_state)) => (version, Some(app_state)),
        None => (word, None),
    };
    let who = version.chars().next().unwrap();
    let (generation, heartbeat) = version[1..].split_once('.').unwrap();
    let mut state = EndpointState::new(Generation(generation.parse().unwrap()));
    state.heartbeat = HeartbeatVersion(heartbeat.parse().unwrap());
    let mut insert = |name, value: &str, version| {
        let value = VersionedValue {
            value: value.to_owned(),
            version: HeartbeatVersion(version),
        };
        state.states.insert(name, value);
    };
    if newer_than == 0 {
        insert(
            ApplicationState::InternodeAddress,
            &address(who).to_string(),
            1,
        );
    }
    if let Some(app_state) = app_state {
        let (name, value) = app_state.split_once('=').unwrap();
        let (value, version) = value.split_once('@').unwrap();
        let name = match name {
            "Address" => ApplicationState::InternodeAddress,
            "Rack" => ApplicationState::Rack,
            "Load" => ApplicationState::Load,
            "Shutdown" => ApplicationState::Shutdown,
            "Draining" => ApplicationState::Draining,
            _ => panic!("{name}"),
        };
        insert(name, value, version.parse().unwrap());
    }
    Delta {
        host: host(who),
        newer_than: HeartbeatVersion(newer_than),
        state,
    }
}

fn show(effect: Effect) -> String {
    match effect {
        Effect::Send { to, message } => format!("{}<-{}", to.host, show_message(message)),
        Effect::Up(host) => format!("Up({})", name(host)),
        Effect::Down(host) => format!("Down({})", name(host)),
        Effect::Restarted(host) => format!("Restarted({})", name(host)),
        Effect::StateChanged(host, state) => format!("{}.{state:?}", name(host)),
        Effect::Impostor { generation, .. } => format!("Impostor({generation})"),
        Effect::Outlived(generation) => format!("Outlived({generation})"),
        Effect::OtherCluster { cluster, .. } => format!("OtherCluster({cluster})"),
        Effect::Implausible { host, .. } => format!("Implausible({})", name(host)),
    }
}

fn show_message(message: Message) -> String {
    let digests = |digests: Vec<GossipDigest>| {
        let one = |d: &GossipDigest| format!("{}{}.{}", name(d.host), d.generation, d.version_max);
        digests.iter().map(one).collect::<Vec<_>>().join(",")
    };
    let deltas = |deltas: Vec<Delta>| {
        let one = |d: &Delta| {
            let app_states = d.state.states.len();
            let (host, state) = (name(d.host), &d.state);
            let version = format!("{host}{}.{}", state.generation, state.heartbeat);
            format!("{version}+{app_states}>{}", d.newer_than)
        };
        deltas.iter().map(one).collect::<Vec<_>>().join(",")
    };
    match message {
        Message::Syn { digests: d, .. } => format!("Syn({})", digests(d)),
        Message::Ack { wanted, deltas: d } => format!("Ack({};{})", digests(wanted), deltas(d)),
        Message::Ack2 { deltas: d } => format!("Ack2({})", deltas(d)),
        Message::Echo => "Echo".to_owned(),
        Message::EchoReply { host, generation } => format!("EchoReply({}{generation})", name(host)),
        Message::Shutdown { delta, .. } => format!("Shutdown({})", deltas(vec![delta])),
    }
}

/// Runs a script against a new node `a` and returns its effects.
fn play(script: &str) -> String {
    let mut node = Node::new();
    for word in script.split_whitespace() {
        node.step(word);
    }
    node.out.join(" ")
}

/// Like [`play`], but returns only the effects of the last word.
fn last(script: &str) -> String {
    let mut node = Node::new();
    for word in script.split_whitespace() {
        node.out.clear();
        node.step(word);
    }
    node.out.join(" ")
}

fn syn(digests: &str) -> Message {
    let one = |text: &str| {
        let (generation, version) = text[1..].split_once('.').unwrap();
        GossipDigest {
            host: host(text.chars().next().unwrap()),
            generation: Generation(generation.parse().unwrap()),
            version_max: HeartbeatVersion(version.parse().unwrap()),
        }
    };
    Message::Syn {
        cluster: "q".to_owned(),
        digests: digests.split_whitespace().map(one).collect(),
    }
}

/// Returns node `a`'s reply to a `Syn` from b, after it has run the script `known`.
fn answer(known: &str, digests: &str) -> String {
    let mut node = Node::new();
    for word in known.split_whitespace() {
        node.step(word);
    }
    node.out.clear();
    node.deliver('b', syn(digests));
    node.out.join(" ")
}

#[test]
fn a_peer_is_up_only_once_it_has_answered() {
    assert_eq!(
        play("b5.9 echo:b5"),
        "b.InternodeAddress b<-Echo Up(b)",
        "G1"
    );
    assert_eq!(last("b5.9 +3 b5.12"), "b<-Echo", "asked again");
}

#[test]
fn echo_reply_with_wrong_generation_or_host_is_ignored() {
    assert_eq!(last("b5.9 echo:b4"), "", "G1");
    assert_eq!(last("b5.9 echo:c5"), "", "G1");
}

#[test]
fn echo_reply_above_phi_threshold_is_ignored() {
    assert_eq!(last("b5.9 +60 echo:b5"), "", "G1");
}

#[test]
fn up_is_reported_once() {
    assert_eq!(last("b5.9 echo:b5 echo:b5"), "", "G2");
    assert_eq!(last("b5.9 echo:b5 b5.10"), "", "and nothing is asked");
}

#[test]
fn a_silent_peer_goes_down_once() {
    assert_eq!(last("b5.9 echo:b5 +36"), "");
    assert_eq!(last("b5.9 echo:b5 +37"), "Down(b)");
    assert_eq!(last("b5.9 echo:b5 +37 +100"), "", "G2");
}

#[test]
fn refused_probe_marks_peer_down_at_once() {
    assert_eq!(last("b5.9 echo:b5 broken:b"), "b<-Echo", "it is asked");
    assert_eq!(last("b5.9 echo:b5 broken:b refused:b"), "Down(b)");
    assert_eq!(last("b5.9 echo:b5 refused:b refused:b"), "Down(b)");
    assert_eq!(last("b5.9 echo:b5 broken:b refused:b refused:b"), "", "G2");
    assert_eq!(last("b5.9 echo:b5 broken:b broken:b"), "", "it may be slow");
    assert_eq!(
        last("b5.9 echo:b5 refused:b b5.10 refused:b"),
        "b<-Echo",
        "it lives"
    );
    assert_eq!(last("b5.9 echo:b5 broken:c refused:c"), "");
    assert_eq!(
        last("b5.9 echo:b5 broken:b refused:b b5.10 echo:b5"),
        "Up(b)"
    );
}

#[test]
fn a_lost_probe_is_repeated_until_the_peer_answers() {
    for (script, expected) in [
        ("b5.9 echo:b5", false),
        ("b5.9 echo:b5 broken:b broken:b", true),
        ("b5.9 echo:b5 broken:b b5.10", true),
        ("b5.9 echo:b5 broken:b echo:b5", false),
        ("b5.9 echo:b5 broken:b refused:b", false),
    ] {
        let mut node = Node::new();
        script.split(' ').for_each(|word| node.step(word));
        let effects = node.gossip.tick(node.now, WALL, &mut || 0, &[]);
        let is_probed = effects.into_iter().any(|effect| show(effect) == "b<-Echo");
        assert_eq!(is_probed, expected, "{script}");
    }
}

#[test]
fn a_heartbeat_heard_through_another_keeps_a_peer_up() {
    assert_eq!(last("b5.9 echo:b5 +30 b5.39 +36"), "");
}

#[test]
fn stale_delta_is_not_a_heartbeat() {
    assert_eq!(last("b5.9 echo:b5 +30 b5.9 b5.8 b4.99 +7"), "Down(b)");
}

#[test]
fn state_change_alone_is_not_a_heartbeat() {
    assert_eq!(last("b5.9 echo:b5 +30 b5.9:Load=1@20 +7"), "Down(b)");
}

#[test]
fn a_peer_that_was_down_comes_back() {
    assert_eq!(last("b5.9 echo:b5 +40 b5.10"), "b<-Echo");
    assert_eq!(last("b5.9 echo:b5 +40 b5.10 echo:b5"), "Up(b)");
}

#[test]
fn a_restart_is_down_first_and_up_after_the_answer() {
    assert_eq!(
        last("b5.9 echo:b5 b6.1"),
        "Down(b) Restarted(b) b.InternodeAddress b<-Echo"
    );
    assert_eq!(
        last("b5.9 echo:b5 b6.1 echo:b5"),
        "",
        "the old generation's"
    );
    assert_eq!(last("b5.9 echo:b5 b6.1 echo:b6"), "Up(b)");
}

#[test]
fn new_generation_resets_failure_detector() {
    let beats: Vec<String> = (10..50).map(|beat| format!("+1 b5.{beat}")).collect();
    let steady = format!("b5.9 echo:b5 {}", beats.join(" "));
    assert_eq!(last(&format!("{steady} +20")), "Down(b)", "a beat a second");
    assert_eq!(last(&format!("{steady} b6.1 echo:b6 +36")), "", "D3");
    assert_eq!(last(&format!("{steady} b6.1 echo:b6 +37")), "Down(b)");
}

#[test]
fn address_of_newest_generation_is_used() {
    assert_eq!(
        last("b5.9 echo:b5 b6.1:Address=x:7000@2"),
        "Down(b) Restarted(b) b.InternodeAddress x<-Echo"
    );
    assert_eq!(
        last("b6.1:Address=x:7000@2 b5.9"),
        "",
        "an older generation changes nothing"
    );
}

#[test]
fn peer_with_invalid_address_is_not_probed() {
    assert_eq!(play("b5.9:Address=nowhere@2"), "b.InternodeAddress");
}

#[test]
fn state_change_is_reported_once() {
    let twice = "b5.9:Load=3@8 b5.9:Load=3@8 b5.10:Load=3@10 b5.11:Load=4@11";
    assert_eq!(
        play(twice),
        "b.InternodeAddress b.Load b<-Echo b<-Echo b.Load b<-Echo"
    );
}

#[test]
fn shut_down_peer_stays_down_until_next_generation() {
    let down = "b5.9 echo:b5 b5.9:Shutdown=true@10";
    assert_eq!(last(down), "b.Shutdown Down(b)");
    assert_eq!(last(&format!("{down} b5.11")), "");
    assert_eq!(last(&format!("{down} echo:b5")), "", "G1");
    assert_eq!(
        last(&format!("{down} b6.1 echo:b6")),
        "Up(b)",
        "its next generation"
    );
}

#[test]
fn a_draining_peer_is_up() {
    assert_eq!(last("b5.9 echo:b5 b5.9:Draining=true@10"), "b.Draining");
}

#[test]
fn local_pause_suspends_conviction() {
    assert_eq!(last("b5.9 echo:b5 +1 sleep60"), "", "G4");
    assert_eq!(last("b5.9 echo:b5 +1 sleep60 +4"), "", "G4");
    assert_eq!(last("b5.9 echo:b5 +1 sleep60 +5"), "Down(b)");
    assert_eq!(
        last("b5.9 echo:b5 +34 sleep5"),
        "Down(b)",
        "5 s are no pause"
    );
}

#[test]
fn removed_node_is_ignored_until_quarantine_ends() {
    assert_eq!(last("b5.9 +1 forget:b b5.10"), "", "G5");
    assert_eq!(last("b5.9 +1 forget:b +59 b6.10"), "", "G5");
    assert_eq!(
        last("b5.9 +1 forget:b +60 b6.10"),
        "b.InternodeAddress b<-Echo"
    );
}

#[test]
fn removed_node_is_not_requested() {
    assert_eq!(
        answer("b5.9 +1 forget:b", "b5.10 a100.3"),
        "b<-Ack(;)",
        "G5"
    );
}

#[test]
fn delta_with_implausible_generation_is_discarded() {
    let ahead = WALL.0 + 365 * 86_400;
    assert_eq!(play(&format!("b{}.1", ahead + 1)), "Implausible(b)");
    assert_eq!(play(&format!("b{ahead}.1")), "b.InternodeAddress b<-Echo");
    assert_eq!(play(&format!("b5.{}", u64::MAX)), "Implausible(b)");
}

#[test]
fn digest_with_implausible_generation_is_not_requested() {
    let ahead = WALL.0 + 365 * 86_400 + 1;
    assert_eq!(
        answer("", &format!("b{ahead}.1 a100.2")),
        "Implausible(b) b<-Ack(;)"
    );
}

#[test]
fn duplicate_host_id_is_reported_once_and_not_applied() {
    assert_eq!(
        play("a101.1 a101.2 a102.1"),
        "Impostor(101) Impostor(102)",
        "G3"
    );
    assert_eq!(play("a100.3"), "Impostor(100)", "same second, other node");
    assert_eq!(play("a99.50 a100.0:Rack=r1@2"), "", "my own past");
    assert_eq!(
        answer("", "a101.9"),
        "Impostor(101) b<-Ack(;)",
        "nor asked for, G3"
    );
}

#[test]
fn a_superseded_node_takes_its_identity_back_when_the_rival_falls_silent() {
    let mut node = Node::new();
    for word in ["a101.1", "+8", "a101.9", "+8", "a101.9"] {
        node.step(word);
        assert!(node.gossip.is_superseded(), "after {word}");
    }
    node.step("+3");
    assert!(!node.gossip.is_superseded());
    assert_eq!(node.out.join(" "), "Impostor(101) Outlived(102)");
}

#[test]
fn a_rival_of_the_same_generation_is_detected_behind_this_nodes_version() {
    for (copy, why) in [
        ("a100.4:Rack=r2@2", "another value"),
        ("a100.4:Rack=r1@3", "another version"),
        ("a100.4", "a missing value"),
        ("a100.0:Load=7@1", "a value that was never set"),
    ] {
        let script = format!("+5 {copy} +8 {copy} +3 {copy}");
        assert_eq!(play(&script), "Impostor(100) Outlived(101)", "G7: {why}");
    }
    assert_eq!(play("+5 a100.0 a100.4:Rack=r1@2 a100.4>3"), "", "outdated");
}

#[test]
fn generation_advances_past_earlier_run_known_to_peers() {
    let mut node = Node::new();
    node.gossip.outlive(Generation(900));
    node.step("a900.50");
    node.step("a900.50");
    assert_eq!(node.out.join(" "), "Outlived(901)");
    let mine = node.gossip.endpoint(host('a')).unwrap();
    assert_eq!(mine.generation, Generation(901));
}

#[test]
fn syn_is_answered_with_the_state_that_each_side_lacks() {
    assert_eq!(answer("", "b5.9 a100.2"), "b<-Ack(b0.0;)");
    assert_eq!(answer("b5.9", "b5.12 a100.2"), "b<-Ack(b5.9;b5.9+1>0)");
    assert_eq!(answer("c5.9", "b5.1 c5.7 a100.2"), "b<-Ack(b0.0;c5.9+0>7)");
    assert_eq!(answer("b5.9", "b5.7 a100.2"), "b<-Ack(;b5.9+1>0)");
    assert_eq!(answer("b5.9", "b4.7 a100.2"), "b<-Ack(;b5.9+1>0)");
    assert_eq!(
        answer("b5.9", "b5.9 a100.1"),
        "b<-Ack(;a100.0+1>1,b5.9+1>0)"
    );
    assert_eq!(
        answer("b5.9", "b5.9 a99.77"),
        "b<-Ack(;a100.0+2>0,b5.9+1>0)"
    );
}

#[test]
fn an_empty_syn_is_answered_with_everything() {
    assert_eq!(answer("b5.9", ""), "b<-Ack(;a100.0+2>0,b5.9+1>0)");
}

#[test]
fn a_repeated_digest_is_answered_once() {
    assert_eq!(answer("", "a100.2 b5.9 b5.9 b5.9"), "b<-Ack(b0.0;)");
}

#[test]
fn ack_is_answered_with_only_the_requested_state() {
    let mut node = Node::new();
    let Message::Syn { digests, .. } = syn("a100.1 a100.1 b5.1 c5.1") else {
        unreachable!();
    };
    let deltas = vec![delta("b5.9")];
    node.deliver(
        'b',
        Message::Ack {
            wanted: digests,
            deltas,
        },
    );
    assert_eq!(
        node.out.join(" "),
        "b.InternodeAddress b<-Echo b<-Ack2(a100.0+1>1,b5.9+0>1)"
    );
}

#[test]
fn another_cluster_is_not_answered() {
    let mut node = Node::new();
    let cluster = "other".to_owned();
    let digests = vec![];
    node.deliver('b', Message::Syn { cluster, digests });
    let cluster = "other".to_owned();
    let delta = delta("b5.9");
    node.deliver('b', Message::Shutdown { cluster, delta });
    assert_eq!(
        node.out.join(" "),
        "OtherCluster(other) OtherCluster(other)"
    );
    assert_eq!(node.gossip.peers().count(), 0);
}

#[test]
fn echo_reply_has_host_id_and_generation() {
    let mut node = Node::new();
    node.deliver('b', Message::Echo);
    assert_eq!(node.out.join(" "), "b<-EchoReply(a100)");
}

#[test]
fn shutdown_notifies_live_peers_and_stops_gossip() {
    let mut node = Node::new();
    for word in "b5.9 echo:b5 c5.9".split_whitespace() {
        node.step(word);
    }
    node.out.clear();
    let effects = node.gossip.shut_down();
    node.note(effects);
    assert_eq!(node.out.join(" "), "b<-Shutdown(a100.0+3>0)");
    node.out.clear();
    assert!(!node.gossip.is_up(host('a')));
    assert_eq!(node.gossip.shut_down(), vec![], "G6");
    node.deliver('b', Message::Echo);
    node.deliver('b', syn("b5.9"));
    let tick = node.gossip.tick(node.now, WALL, &mut || 0, &[]);
    assert_eq!((node.out.len(), tick), (0, vec![]), "G6");
}

#[test]
fn tick_contacts_seed_when_no_peer_is_known() {
    let mut node = Node::new();
    let seeds = [address('a'), address('s')];
    let effects = node.gossip.tick(node.now, WALL, &mut || 0, &seeds);
    node.note(effects);
    assert_eq!(node.out.join(" "), "s<-Syn(a100.3)");
}

#[test]
fn setting_same_value_keeps_version() {
    let mut node = Node::new();
    let before = node.gossip.endpoint(host('a')).unwrap().version_max();
    node.gossip.set(ApplicationState::Rack, "r1".to_owned());
    let same = node.gossip.endpoint(host('a')).unwrap().version_max();
    node.gossip.set(ApplicationState::Rack, "r2".to_owned());
    let other = node.gossip.endpoint(host('a')).unwrap().version_max();
    assert_eq!((same, other), (before, before.next()), "GS1");
}

#[test]
fn peer_status_reports_time_of_last_change() {
    let mut node = Node::new();
    for word in "+2 b5.9 +1 echo:b5 +10".split_whitespace() {
        node.step(word);
    }
    let (_, _, verdict) = node.gossip.peers().next().unwrap();
    assert!(verdict.up);
    assert_eq!(verdict.since, Monotonic(3_000_000));
    let phi = std::f64::consts::LOG10_E * 11.0 / 2.0;
    assert!((verdict.phi - phi).abs() < 1e-9, "{}", verdict.phi);
}

mod any_message {
    use super::*;
    use proptest::prelude::*;

    fn any_state() -> impl Strategy<Value = (HostId, EndpointState)> {
        let number = prop_oneof![0u64..4, 98u64..104, Just(1 << 48), Just(u64::MAX)];
        let app_state = (0u16..14, "[a-c:7]{0,3}|b:7000", number.clone());
        let app_states = prop::collection::vec(app_state, 0..4);
        let host = prop::char::range('a', 'd').prop_map(host);
        (host, number.clone(), number, app_states).prop_map(
            |(host, generation, heartbeat, app_states)| {
                let mut state = EndpointState::new(Generation(generation));
                state.heartbeat = HeartbeatVersion(heartbeat);
                for (code, value, version) in app_states {
                    let version = HeartbeatVersion(version);
                    let app_state = VersionedValue { value, version };
                    state
                        .states
                        .insert(ApplicationState::Other(code), app_state);
                }
                (host, state)
            },
        )
    }

    fn any_message() -> impl Strategy<Value = Message> {
        let deltas = prop::collection::vec((any_state(), 0u64..5), 0..4).prop_map(|all| {
            let one = |((host, state), newer_than)| Delta {
                host,
                newer_than: HeartbeatVersion(newer_than),
                state,
            };
            all.into_iter().map(one).collect::<Vec<_>>()
        });
        let deltas = deltas.boxed();
        let digests = prop::collection::vec(any_state(), 0..4).prop_map(|all| {
            let one = |(host, state): (HostId, EndpointState)| GossipDigest {
                host,
                generation: state.generation,
                version_max: state.heartbeat,
            };
            all.into_iter().map(one).collect::<Vec<_>>()
        });
        let digests = digests.boxed();
        prop_oneof![
            ("q|x", digests.clone())
                .prop_map(|(cluster, digests)| Message::Syn { cluster, digests }),
            (digests, deltas.clone()).prop_map(|(wanted, deltas)| Message::Ack { wanted, deltas }),
            deltas.prop_map(|deltas| Message::Ack2 { deltas }),
            Just(Message::Echo),
            any_state().prop_map(|(host, state)| Message::EchoReply {
                host,
                generation: state.generation
            }),
            ("q|x", any_state()).prop_map(|(cluster, (host, state))| Message::Shutdown {
                cluster,
                delta: Delta {
                    host,
                    newer_than: HeartbeatVersion::NONE,
                    state
                }
            }),
        ]
    }

    proptest! {
        #[test]
        fn arbitrary_messages_preserve_invariants(
            steps in prop::collection::vec((any_message(), 0u64..40, 0u8..8), 1..40),
        ) {
            let mut node = Node::new();
            let mut up = std::collections::BTreeSet::new();
            for (message, seconds, what) in steps {
                let before: Vec<_> =
                    node.gossip.peers().map(|(host, state, _)| (host, state.clone())).collect();
                let mut effects =
                    node.gossip.receive(node.now, WALL, &address('b'), message);
                if what == 0 {
                    node.now = node.now.after(Duration::from_secs(seconds));
                    effects.extend(node.gossip.tick(node.now, WALL, &mut || seconds, &[]));
                }
                for effect in effects {
                    match effect {
                        Effect::Up(host) => prop_assert!(up.insert(host), "G2"),
                        Effect::Down(host) => prop_assert!(up.remove(&host), "G2"),
                        _ => {}
                    }
                }
                for (host, state) in before {
                    let after = node.gossip.endpoint(host).unwrap();
                    let forward = (after.generation, after.version_max())
                        >= (state.generation, state.version_max());
                    prop_assert!(forward, "GA1");
                }
                for (host, state, verdict) in node.gossip.peers() {
                    prop_assert_eq!(up.contains(&host), verdict.up, "G2");
                    prop_assert!(!(verdict.up && state.is_shut_down()), "G1");
                }
                let me = node.gossip.endpoint(host('a')).unwrap();
                prop_assert_eq!(me.value(ApplicationState::Rack), Some("r1"), "G3");
            }
        }
    }
}
