//! Server events for drivers: topology, status and schema changes.
//!
//! Events are derived by comparing successive snapshots of the cluster. A node is reported as up
//! only once it serves clients.

use crate::convert::routine_target;
use quorate_cluster::{Keyspace, Routines, changed_tables};
use quorate_frame::{
    Event, SchemaChange, SchemaChangeKind, SchemaTarget, StatusChange, TopologyChange,
};
use quorate_request::{Frontend, system_keyspaces};
use quorate_types::{HostId, Token};
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::sync::broadcast;

/// Broadcasts the events of each cluster change. Never returns.
pub(crate) async fn announce<F: Frontend>(frontend: F, events: broadcast::Sender<Event>) {
    let mut seen = frontend.changed(0).await;
    let mut known = View::of(&frontend);
    loop {
        seen = frontend.changed(seen).await;
        let now = View::of(&frontend);
        for event in now.since(&known) {
            // An error means that there are no subscribers.
            let _ = events.send(event);
        }
        known = now;
    }
}

/// A snapshot of the cluster state that events report on.
#[derive(Debug, Default)]
struct View {
    /// The other nodes that drivers can reach, and whether they are up.
    nodes: BTreeMap<HostId, (SocketAddr, bool)>,
    /// The rack and tokens of each of those nodes.
    placements: BTreeMap<HostId, (String, BTreeSet<Token>)>,
    keyspaces: BTreeMap<String, Arc<Keyspace>>,
    routines: Routines,
}

impl View {
    fn of<F: Frontend>(frontend: &F) -> Self {
        let metadata = frontend.metadata();
        let me = frontend.host_id();
        let nodes = metadata
            .present_nodes()
            .filter(|node| node.state.owns_ranges() && node.host_id != me)
            .filter_map(|node| {
                let address = node.native.as_ref()?.socket_address()?;
                Some((node.host_id, (address, frontend.is_ready(node.host_id))))
            });
        let own = metadata
            .nodes
            .get(&me)
            .and_then(|node| node.native.as_ref()?.socket_address());
        let nodes = one_for_each_address(nodes.filter(|(_, (address, _))| Some(*address) != own));
        let placements = metadata.nodes.values();
        let placements = placements.filter(|node| nodes.contains_key(&node.host_id));
        let placements =
            placements.map(|node| (node.host_id, (node.rack.clone(), node.tokens.clone())));
        let mut keyspaces = BTreeMap::clone(&metadata.keyspaces);
        // The first change feed adds system tables.
        for keyspace in system_keyspaces(&metadata) {
            keyspaces.insert(keyspace.name.clone(), Arc::clone(keyspace));
        }
        Self {
            placements: placements.collect(),
            nodes,
            keyspaces,
            routines: metadata.routines.clone(),
        }
    }

    fn since(&self, before: &Self) -> Vec<Event> {
        let mut events = Vec::new();
        for (host, (address, _)) in &before.nodes {
            if self.nodes.get(host).is_none_or(|(now, _)| now != address) {
                events.push(topology(TopologyChange::RemovedNode, *address));
            }
        }
        for (host, (address, up)) in &self.nodes {
            let known = before
                .nodes
                .get(host)
                .filter(|(before, _)| before == address);
            if known.is_none() {
                events.push(topology(TopologyChange::NewNode, *address));
            } else if self.placements.get(host) != before.placements.get(host) {
                events.push(topology(TopologyChange::MovedNode, *address));
            }
            let was_up = known.is_some_and(|(_, up)| *up);
            match (was_up, *up) {
                (false, true) => events.push(status(StatusChange::Up, *address)),
                (true, false) => events.push(status(StatusChange::Down, *address)),
                (false, false) | (true, true) => {}
            }
        }
        events.extend(self.schema_since(before));
        events.extend(self.routines_since(before));
        events
    }

    fn routines_since(&self, before: &Self) -> Vec<Event> {
        let mut events = Vec::new();
        let mut add = |change, target| events.push(Event::Schema(SchemaChange { change, target }));
        for (name, known) in &before.routines {
            let now = self.routines.get(name);
            let is_gone = now.is_none_or(|now| now.kind() != known.kind());
            if is_gone && self.keyspaces.contains_key(&name.keyspace) {
                add(
                    SchemaChangeKind::Dropped,
                    routine_target(known.kind(), name),
                );
            }
        }
        for (name, now) in &self.routines {
            let change = match before.routines.get(name) {
                Some(known) if known == now => continue,
                Some(known) if known.kind() == now.kind() => SchemaChangeKind::Updated,
                Some(_) | None => SchemaChangeKind::Created,
            };
            add(change, routine_target(now.kind(), name));
        }
        events
    }

    fn schema_since(&self, before: &Self) -> Vec<Event> {
        let mut events = Vec::new();
        let mut add = |change, target| events.push(Event::Schema(SchemaChange { change, target }));
        let itself = |keyspace: &String| SchemaTarget::Keyspace {
            keyspace: keyspace.clone(),
        };
        let table = |keyspace: &String, name: &String| SchemaTarget::Table {
            keyspace: keyspace.clone(),
            name: name.clone(),
        };
        let user_type = |keyspace: &String, name: &String| SchemaTarget::Type {
            keyspace: keyspace.clone(),
            name: name.clone(),
        };
        for (name, keyspace) in &before.keyspaces {
            let Some(now) = self.keyspaces.get(name) else {
                add(SchemaChangeKind::Dropped, itself(name));
                continue;
            };
            for (old, new) in changed_tables(Some(keyspace), Some(now)) {
                if let Some(old) = old
                    && new.is_none_or(|new| new.id != old.id)
                {
                    add(SchemaChangeKind::Dropped, table(name, &old.name));
                }
            }
            for other in keyspace.types.keys() {
                if !now.types.contains_key(other) {
                    add(SchemaChangeKind::Dropped, user_type(name, other));
                }
            }
        }
        for (name, keyspace) in &self.keyspaces {
            let known = before.keyspaces.get(name);
            match known {
                None => add(SchemaChangeKind::Created, itself(name)),
                Some(known)
                    if known.replication != keyspace.replication
                        || known.durable_writes != keyspace.durable_writes =>
                {
                    add(SchemaChangeKind::Updated, itself(name));
                }
                Some(_) => {}
            }
            // Report types before the tables that use them.
            for (other, now) in &keyspace.types {
                match known.and_then(|known| known.types.get(other)) {
                    Some(before) if before == now => {}
                    Some(_) => add(SchemaChangeKind::Updated, user_type(name, other)),
                    None => add(SchemaChangeKind::Created, user_type(name, other)),
                }
            }
            for (old, new) in changed_tables(known, Some(keyspace)) {
                let Some(new) = new else { continue };
                match old.filter(|old| old.id == new.id) {
                    Some(old) if old.epoch == new.epoch => {}
                    Some(_) => add(SchemaChangeKind::Updated, table(name, &new.name)),
                    None => add(SchemaChangeKind::Created, table(name, &new.name)),
                }
            }
        }
        events
    }
}

/// Keeps one of the nodes that claim an address, preferably one that is up. A node that is down keeps its address in
/// the metadata after another has taken it, but an event names only the address.
fn one_for_each_address(
    nodes: impl Iterator<Item = (HostId, (SocketAddr, bool))>,
) -> BTreeMap<HostId, (SocketAddr, bool)> {
    let mut by_address = BTreeMap::new();
    for (host, (address, is_up)) in nodes {
        let chosen = by_address.entry(address).or_insert((host, is_up));
        if is_up {
            *chosen = (host, is_up);
        }
    }
    by_address
        .into_iter()
        .map(|(address, (host, is_up))| (host, (address, is_up)))
        .collect()
}

const fn topology(change: TopologyChange, address: SocketAddr) -> Event {
    Event::Topology { change, address }
}

const fn status(change: StatusChange, address: SocketAddr) -> Event {
    Event::Status { change, address }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_cluster::{ReplicationStrategy, Routine, RoutineBody, UserTypes, batches_table};
    use quorate_types::{Epoch, TableId};
    use quorate_value::Scalar;
    use uuid::Uuid;

    fn host(number: u128) -> HostId {
        HostId(Uuid::from_u128(number))
    }

    fn address(last: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, last], 9042))
    }

    fn view(nodes: &[(u128, u8, bool)], tables: &[(&str, u128, u64)]) -> View {
        let tables = tables.iter().map(|(name, id, epoch)| {
            let mut table = Arc::unwrap_or_clone(batches_table());
            (table.name, table.id, table.epoch) = (
                (*name).to_owned(),
                TableId(Uuid::from_u128(*id)),
                Epoch(*epoch),
            );
            (table.name.clone(), Arc::new(table))
        });
        let keyspace = Keyspace {
            name: "shop".to_owned(),
            replication: ReplicationStrategy::Local,
            durable_writes: true,
            tables: tables.collect(),
            types: UserTypes::new(),
        };
        View {
            nodes: nodes
                .iter()
                .map(|(number, last, up)| (host(*number), (address(*last), *up)))
                .collect(),
            placements: BTreeMap::new(),
            keyspaces: BTreeMap::from([("shop".to_owned(), Arc::new(keyspace))]),
            routines: Routines::default(),
        }
    }

    #[test]
    fn exchanged_addresses_end_with_both_nodes_up() {
        let unique = |nodes: &[(u128, u8, bool)]| {
            let mut view = view(nodes, &[]);
            view.nodes = one_for_each_address(view.nodes.into_iter());
            view
        };
        let views = [
            unique(&[(1, 1, false), (2, 2, false)]),
            unique(&[(1, 2, true), (2, 2, false)]),
            unique(&[(1, 2, true), (2, 1, true)]),
        ];
        assert_eq!(
            views[1].nodes,
            BTreeMap::from([(host(1), (address(2), true))])
        );
        assert_eq!(
            views[2].since(&views[1]),
            [
                topology(TopologyChange::NewNode, address(1)),
                status(StatusChange::Up, address(1))
            ]
        );
    }

    #[test]
    fn change_of_durable_writes_updates_the_keyspace() {
        let mut altered = view(&[], &[]);
        Arc::make_mut(altered.keyspaces.get_mut("shop").unwrap()).durable_writes = false;
        let target = SchemaTarget::Keyspace {
            keyspace: "shop".to_owned(),
        };
        let change = SchemaChangeKind::Updated;
        assert_eq!(
            altered.since(&view(&[], &[])),
            [Event::Schema(SchemaChange { change, target })]
        );
    }

    #[test]
    fn a_node_is_new_then_up_and_a_restart_is_down_then_up() {
        let (none, starting) = (view(&[], &[]), view(&[(1, 1, false)], &[]));
        let (up, moved) = (view(&[(1, 1, true)], &[]), view(&[(1, 2, true)], &[]));
        let new = |last| topology(TopologyChange::NewNode, address(last));
        let is_up = |last| status(StatusChange::Up, address(last));
        assert_eq!(up.since(&none), [new(1), is_up(1)]);
        assert_eq!(starting.since(&none), [new(1)]);
        assert_eq!(up.since(&starting), [is_up(1)]);
        let down = status(StatusChange::Down, address(1));
        assert_eq!(starting.since(&up), [down]);
        let removed = topology(TopologyChange::RemovedNode, address(1));
        assert_eq!(moved.since(&up), [removed.clone(), new(2), is_up(2)]);
        assert_eq!(none.since(&up), [removed]);
        assert_eq!(up.since(&up), []);
        let mut elsewhere = view(&[(1, 1, true)], &[]);
        let placement = ("r2".to_owned(), BTreeSet::from([Token::new(7)]));
        elsewhere.placements.insert(host(1), placement);
        let moved = topology(TopologyChange::MovedNode, address(1));
        assert_eq!(elsewhere.since(&up), [moved]);
    }

    #[test]
    fn recreated_table_emits_dropped_then_created() {
        let change = |kind, table: &str| {
            Event::Schema(SchemaChange {
                change: kind,
                target: SchemaTarget::Table {
                    keyspace: "shop".to_owned(),
                    name: table.to_owned(),
                },
            })
        };
        let (none, first) = (view(&[], &[]), view(&[], &[("carts", 1, 1)]));
        let (altered, other) = (view(&[], &[("carts", 1, 2)]), view(&[], &[("carts", 2, 3)]));
        let created = change(SchemaChangeKind::Created, "carts");
        let dropped = change(SchemaChangeKind::Dropped, "carts");
        assert_eq!(first.since(&none), std::slice::from_ref(&created));
        let updated = change(SchemaChangeKind::Updated, "carts");
        assert_eq!(altered.since(&first), [updated]);
        assert_eq!(other.since(&altered), [dropped.clone(), created]);
        assert_eq!(none.since(&other), [dropped]);
    }

    #[test]
    fn a_function_is_created_updated_and_dropped() {
        let with = |module: &str| {
            let routine = Routine {
                keyspace: "shop".to_owned(),
                name: "f".to_owned(),
                arguments: vec![Scalar::Int.into()],
                returns: Scalar::Int.into(),
                body: RoutineBody::Function {
                    argument_names: vec!["a".to_owned()],
                    called_on_null_input: true,
                    module: module.into(),
                },
            };
            View {
                routines: Routines::from_iter([(routine.full_name(), routine.into())]),
                ..view(&[], &[])
            }
        };
        let expected = |change| {
            let target = SchemaTarget::Function {
                keyspace: "shop".to_owned(),
                name: "f".to_owned(),
                argument_types: vec!["int".to_owned()],
            };
            [Event::Schema(SchemaChange { change, target })]
        };
        let (none, first, second) = (view(&[], &[]), with("a"), with("b"));
        assert_eq!(first.since(&none), expected(SchemaChangeKind::Created));
        assert_eq!(second.since(&first), expected(SchemaChangeKind::Updated));
        assert_eq!(none.since(&second), expected(SchemaChangeKind::Dropped));
        assert_eq!(first.since(&with("a")), []);
    }
}
