//! The routes `staleness` and `whatif`, which return the JSON of the admin commands with the same names.

use crate::error::ApiError;
use quorate_management::AdminApi;
use quorate_node::{Node, World};
use quorate_proto::v1 as proto;
use quorate_types::ConsistencyLevel;

const STALENESS_PARAMETERS: &[&str] = &["keyspace", "table", "window"];
const WHAT_IF_PARAMETERS: &[&str] = &[
    "keyspace",
    "table",
    "window",
    "read",
    "write",
    "rf",
    "read_quorum",
    "down",
];

pub(crate) async fn staleness<W: World>(node: Node<W>, query: String) -> Result<String, ApiError> {
    let parsed = parse(&query, STALENESS_PARAMETERS)?;
    let request = proto::StalenessRequest {
        keyspace: parsed.keyspace,
        table: parsed.table,
        window_secs: parsed.window_secs,
    };
    let response = AdminApi::new(node).staleness(request).await?;
    Ok(quorate_cli::json::staleness(&response).to_string())
}

pub(crate) async fn what_if<W: World>(node: Node<W>, query: String) -> Result<String, ApiError> {
    let request = parse(&query, WHAT_IF_PARAMETERS)?;
    if request.table.is_empty() {
        return Err(invalid("table", "expected KEYSPACE.TABLE"));
    }
    let response = AdminApi::new(node).what_if(request).await?;
    Ok(quorate_cli::json::what_if(&response).to_string())
}

fn invalid(name: &str, problem: &str) -> ApiError {
    ApiError::invalid(format!("invalid parameter {name:?}: {problem}"))
}

/// Parses the parameters of either route. An empty value selects the default.
fn parse(query: &str, allowed: &[&str]) -> Result<proto::WhatIfRequest, ApiError> {
    let mut request = proto::WhatIfRequest::default();
    for (name, value) in
        form_urlencoded::parse(query.as_bytes()).filter(|(_, value)| !value.is_empty())
    {
        let number = || {
            value
                .parse::<u32>()
                .map_err(|_| invalid(&name, "expected a whole number"))
        };
        let level = || {
            let level = value
                .parse::<ConsistencyLevel>()
                .map(proto::Consistency::from);
            level.map_err(|_| invalid(&name, "expected a consistency level, such as QUORUM"))
        };
        match allowed.iter().copied().find(|known| *known == name) {
            Some("keyspace") => request.keyspace = value.into_owned(),
            Some("table") => match value.split_once('.') {
                Some((keyspace, table)) => {
                    (request.keyspace, request.table) = (keyspace.into(), table.into());
                }
                None => request.table = value.into_owned(),
            },
            Some("window") => request.window_secs = number()?,
            Some("read") => request.read = level()?.into(),
            Some("write") => request.write = level()?.into(),
            Some("rf") => request.replication_factor = Some(number()?),
            Some("read_quorum") => request.read_quorum = Some(number()?),
            Some("down") => request.down.push(value.into_owned()),
            _ => {
                return Err(invalid(
                    &name,
                    &format!("the parameters are {}", allowed.join(", ")),
                ));
            }
        }
    }
    if request.keyspace.is_empty() && !request.table.is_empty() {
        return Err(invalid("table", "expected KEYSPACE.TABLE"));
    }
    Ok(request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded() {
        let request = parse(
            "table=shop.orders&read=ONE&write=&rf=5&down=dc1%2Fa&down=b",
            WHAT_IF_PARAMETERS,
        );
        let expected = proto::WhatIfRequest {
            keyspace: "shop".to_owned(),
            table: "orders".to_owned(),
            read: proto::Consistency::One.into(),
            replication_factor: Some(5),
            down: vec!["dc1/a".to_owned(), "b".to_owned()],
            ..proto::WhatIfRequest::default()
        };
        assert_eq!(request.unwrap(), expected);
    }

    #[test]
    fn invalid_parameters_are_rejected_with_the_cause() {
        for (query, allowed, expected) in [
            ("rf=3", STALENESS_PARAMETERS, "the parameters are"),
            ("rf=-1", WHAT_IF_PARAMETERS, "whole number"),
            ("read=MOST", WHAT_IF_PARAMETERS, "consistency level"),
            ("table=orders", WHAT_IF_PARAMETERS, "KEYSPACE.TABLE"),
        ] {
            let message = parse(query, allowed).unwrap_err().message;
            assert!(message.contains(expected), "{message}");
        }
    }
}
