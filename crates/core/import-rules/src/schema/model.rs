//! Executes statements on metadata in memory, with the code that a node uses.

use quorate_cluster::{Change, Level, Metadata, Node, NodeState, Transformation};
use quorate_query::{Plan, prepare};
use quorate_types::{Endpoint, HostId, Token};
use uuid::Uuid;

/// The lowest format level that has everything an import can create, except login rules and images. An import into a
/// backup repository writes its catalog at this level, and a cluster below it cannot restore that backup.
const IMPORT_LEVEL: Level = Level(5);

/// Returns metadata without nodes or schema.
pub(super) fn empty() -> Metadata {
    let mut metadata = Metadata::empty("import");
    metadata.level = IMPORT_LEVEL;
    metadata
}

/// Adds a placeholder node, because a keyspace can name only datacenters that have one.
pub(super) fn add_datacenter(metadata: &mut Metadata, name: &str) {
    if metadata.nodes.datacenters().contains(name) {
        return;
    }
    let number = metadata.nodes.len() as u16 + 1;
    let address = Endpoint {
        host: "import.invalid".to_owned(),
        port: number,
    };
    let node = Node {
        host_id: HostId(Uuid::from_u128(number.into())),
        internode: address.clone(),
        client: address,
        native: None,
        datacenter: name.to_owned(),
        rack: "rack1".to_owned(),
        state: NodeState::Normal,
        tokens: [Token::new(number.into())].into(),
        build: Level::NEWEST.build(env!("CARGO_PKG_VERSION")),
    };
    metadata.nodes.insert(node.host_id, node);
}

/// Executes a statement and returns whether it changed anything. A new table or view gets `id`.
pub(super) fn execute(metadata: &mut Metadata, cql: &str, id: Uuid) -> Result<bool, String> {
    let prepared = prepare(cql, metadata, None).map_err(|error| error.to_string())?;
    let transformation = match prepared.plan {
        Plan::Schema(plan) => plan.transformation(id, 0),
        Plan::Roles(plan) => plan.transformation(None),
        _ => return Err(format!("{} is not a definition", prepared.kind)),
    };
    if matches!(transformation, Transformation::Login(_)) {
        // Only an import that has login rules needs their level.
        metadata.level = metadata.level.max(Level::LOGIN_RULES);
    }
    let (next, change) = metadata
        .apply(&transformation)
        .map_err(|error| error.to_string())?;
    *metadata = next;
    Ok(change != Change::None)
}
