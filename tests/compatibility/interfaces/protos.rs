//! Compares the descriptors that a node serves through gRPC reflection.

use super::baseline;
use super::baseline::Facts;
use anyhow::{Context, bail};
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    FileDescriptorSet,
};
use quorate_tests::{Setup, with_cluster};
use tonic::transport::Channel;
use tonic_reflection::pb::v1::ServerReflectionRequest;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;

async fn reflect(channel: &Channel, request: MessageRequest) -> anyhow::Result<MessageResponse> {
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(request),
    };
    let mut responses = ServerReflectionClient::new(channel.clone())
        .server_reflection_info(tokio_stream::once(request))
        .await?
        .into_inner();
    let response = responses.message().await?.context("no response")?;
    response.message_response.context("empty response")
}

/// Returns the facts of all services on a node's client port.
async fn served_facts(channel: &Channel) -> anyhow::Result<Facts> {
    let response = reflect(channel, MessageRequest::ListServices(String::new())).await?;
    let MessageResponse::ListServicesResponse(list) = response else {
        bail!("expected a list of services, got {response:?}");
    };
    let mut facts = Facts::new();
    for service in list.service {
        facts.insert(format!("service {}", service.name));
        // The other services, health and reflection, are defined by the gRPC project.
        if !service.name.starts_with("quorate.") {
            continue;
        }
        let response = reflect(channel, MessageRequest::FileContainingSymbol(service.name)).await?;
        let MessageResponse::FileDescriptorResponse(files) = response else {
            bail!("expected descriptors, got {response:?}");
        };
        for bytes in files.file_descriptor_proto {
            facts.extend(file_facts(&FileDescriptorProto::decode(bytes.as_slice())?));
        }
    }
    Ok(facts)
}

fn file_facts(file: &FileDescriptorProto) -> Facts {
    let package = file.package();
    let mut facts = Facts::new();
    for service in &file.service {
        for method in &service.method {
            let stream = |is_stream| if is_stream { "stream " } else { "" };
            facts.insert(format!(
                "rpc {package}.{}/{}({}{}) returns ({}{})",
                service.name(),
                method.name(),
                stream(method.client_streaming()),
                method.input_type(),
                stream(method.server_streaming()),
                method.output_type(),
            ));
        }
    }
    add_types(&mut facts, package, &file.message_type, &file.enum_type);
    // Generated code is named after its file, as in `admin_pb2.py`.
    facts
        .iter()
        .map(|fact| format!("{}: {fact}", file.name()))
        .collect()
}

fn add_types(
    facts: &mut Facts,
    scope: &str,
    messages: &[DescriptorProto],
    enums: &[EnumDescriptorProto],
) {
    for enumeration in enums {
        for value in &enumeration.value {
            facts.insert(format!(
                "enum {scope}.{}.{} = {}",
                enumeration.name(),
                value.name(),
                value.number()
            ));
        }
    }
    for message in messages {
        let name = format!("{scope}.{}", message.name());
        let is_map = message
            .options
            .as_ref()
            .is_some_and(prost_types::MessageOptions::map_entry);
        facts.insert(format!("{} {name}", if is_map { "map" } else { "message" }));
        for field in &message.field {
            facts.insert(format!(
                "field {name}.{} = {} {}",
                field.name(),
                field.number(),
                declaration(message, field)
            ));
        }
        add_types(facts, &name, &message.nested_type, &message.enum_type);
    }
}

/// Returns a field's label or oneof, its type and its name in JSON.
fn declaration(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let oneof = field
        .oneof_index
        .and_then(|index| message.oneof_decl.get(usize::try_from(index).ok()?));
    let label = match (field.label(), oneof) {
        _ if field.proto3_optional() => "optional".to_owned(),
        (_, Some(oneof)) => format!("oneof({})", oneof.name()),
        (Label::Repeated, None) => "repeated".to_owned(),
        (Label::Optional | Label::Required, None) => "singular".to_owned(),
    };
    let field_type = match field.r#type() {
        Type::Message | Type::Enum => field.type_name().to_owned(),
        scalar => scalar
            .as_str_name()
            .trim_start_matches("TYPE_")
            .to_lowercase(),
    };
    format!("{label} {field_type} json({})", field.json_name())
}

#[test]
fn released_services_and_messages_are_served() -> anyhow::Result<()> {
    with_cluster(Setup::nodes(1), async |cluster| {
        baseline::check("protos", &served_facts(&cluster.direct(1)?.channel).await?)
    })
}

#[test]
fn descriptor_changes_are_breaks_and_additions_are_not() {
    type Edit = fn(&mut FileDescriptorProto);
    fn value(file: &mut FileDescriptorProto) -> &mut DescriptorProto {
        let mut messages = file.message_type.iter_mut();
        messages.find(|message| message.name() == "Value").unwrap()
    }
    fn error_code(file: &mut FileDescriptorProto) -> &mut FieldDescriptorProto {
        let mut messages = file.message_type.iter_mut();
        &mut messages
            .find(|message| message.name() == "Error")
            .unwrap()
            .field[0]
    }

    let files = FileDescriptorSet::decode(quorate_proto::DESCRIPTORS)
        .unwrap()
        .file;
    let file = files
        .iter()
        .find(|file| file.name() == "quorate/v1/quorate.proto")
        .unwrap();
    let is_break = |edit: Edit| {
        let mut edited = file.clone();
        edit(&mut edited);
        !baseline::missing(&file_facts(file), &file_facts(&edited)).is_empty()
    };

    let breaks: [(&str, Edit); 14] = [
        ("service renamed", |file| {
            file.service[0].name = Some("Other".into());
        }),
        ("method removed", |file| drop(file.service[0].method.pop())),
        ("request streamed", |file| {
            file.service[0].method[0].client_streaming =
                Some(!file.service[0].method[0].client_streaming());
        }),
        ("response streamed", |file| {
            file.service[0].method[0].server_streaming =
                Some(!file.service[0].method[0].server_streaming());
        }),
        ("message removed", |file| {
            file.message_type
                .retain(|message| message.name() != "Unset");
        }),
        ("field removed", |file| drop(value(file).field.pop())),
        ("field renamed", |file| {
            error_code(file).name = Some("other".into());
        }),
        ("field renumbered", |file| {
            error_code(file).number = Some(999);
        }),
        ("field retyped", |file| {
            error_code(file).set_type(Type::Sint32);
        }),
        ("field repeated", |file| {
            error_code(file).set_label(Label::Repeated);
        }),
        ("field optional", |file| {
            error_code(file).proto3_optional = Some(true);
        }),
        ("field left its oneof", |file| {
            value(file).field[0].oneof_index = None;
        }),
        ("enum value renamed", |file| {
            file.enum_type[0].value[1].name = Some("OTHER".into());
        }),
        ("enum value renumbered", |file| {
            file.enum_type[0].value[1].number = Some(999);
        }),
    ];
    for (name, edit) in breaks {
        assert!(is_break(edit), "not detected: {name}");
    }
    assert!(!is_break(|file| {
        file.service[0]
            .method
            .push(prost_types::MethodDescriptorProto::default());
        file.enum_type[0]
            .value
            .push(prost_types::EnumValueDescriptorProto::default());
        value(file).field.push(FieldDescriptorProto::default());
        file.message_type.insert(0, DescriptorProto::default());
    }));
}
