//! A mock of the admin gRPC services that builds its responses from the descriptors.
//!
//! A real cluster fills some lists only during a failure or a movement, and verbs such as `recover`
//! need lost nodes. The mock returns every field at once and needs no change when an RPC is added.

use anyhow::Context;
use bytes::{BufMut, Bytes};
use prost::{Message, encoding};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FileDescriptorProto, FileDescriptorSet};
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};

/// Fields that are never set, as pairs of method and field. They would make a verb wait or fail.
const UNSET: [(&str, &str); 7] = [
    ("Apply", "id"),
    ("GetJob", "progress"),
    ("Status", "full"),
    ("Status", "conditions"),
    ("Status", "not_ready"),
    ("Status", "stop_obstacle"),
    ("Status", "drain_obstacle"),
];

/// The amount of data in the responses. Lists of messages have one element in both cases.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fields {
    /// Every field has a value.
    Set,
    /// Scalar fields are absent, which shows the keys that can be null.
    Absent,
    /// Like `Set`, and the node is fenced.
    Fenced,
}

struct Mock {
    files: Vec<FileDescriptorProto>,
    fields: Fields,
    address: String,
}

/// Starts the mock on a loopback port and returns its address. It stops with the runtime.
pub(super) async fn start(fields: Fields) -> anyhow::Result<String> {
    let mut files = FileDescriptorSet::decode(quorate_proto::DESCRIPTORS)?.file;
    files.retain(|file| file.package() == "quorate.v1");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?.to_string();
    let mock = Arc::new(Mock {
        files,
        fields,
        address: address.clone(),
    });
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            // An error closes the connection, which makes the verb and its test fail.
            tokio::spawn(Arc::clone(&mock).serve(socket));
        }
    });
    Ok(address)
}

impl Mock {
    async fn serve(self: Arc<Self>, socket: TcpStream) -> anyhow::Result<()> {
        socket.set_nodelay(true)?;
        let mut connection = h2::server::handshake(socket).await?;
        // Dropping a request before its body has arrived would reset the stream.
        let mut requests = Vec::new();
        while let Some(call) = connection.accept().await {
            let (request, mut respond) = call?;
            let method = request.uri().path().rsplit('/').next().unwrap_or_default();
            let body = self.response(method)?;
            requests.push(request);
            let head = http::Response::builder().header("content-type", "application/grpc");
            let mut stream = respond.send_response(head.body(())?, false)?;
            stream.send_data(body, false)?;
            let mut trailers = http::HeaderMap::new();
            trailers.insert("grpc-status", 0.into());
            stream.send_trailers(trailers)?;
        }
        Ok(())
    }

    /// Returns the response of a method as one uncompressed gRPC message.
    fn response(&self, method: &str) -> anyhow::Result<Bytes> {
        let mut methods = self
            .files
            .iter()
            .flat_map(|file| &file.service)
            .flat_map(|service| &service.method);
        let found = methods
            .find(|candidate| candidate.name() == method)
            .context("unknown method")?;
        let message = self.encode(method, found.output_type())?;
        let mut framed = vec![0];
        framed.put_u32(u32::try_from(message.len())?);
        framed.extend(message);
        Ok(framed.into())
    }

    fn descriptor(&self, type_name: &str) -> Option<&DescriptorProto> {
        let mut names = type_name.strip_prefix(".quorate.v1.")?.split('.');
        let outermost = names.next()?;
        let mut messages = self.files.iter().flat_map(|file| &file.message_type);
        let message = messages.find(|message| message.name() == outermost)?;
        names.try_fold(message, |outer, name| {
            outer
                .nested_type
                .iter()
                .find(|nested| nested.name() == name)
        })
    }

    fn encode(&self, method: &str, type_name: &str) -> anyhow::Result<Vec<u8>> {
        let mut out = Vec::new();
        // A message from another package stays empty.
        let Some(message) = self.descriptor(type_name) else {
            return Ok(out);
        };
        for field in &message.field {
            let tag = u32::try_from(field.number())?;
            match field.r#type() {
                Type::String if self.fields == Fields::Fenced && field.name() == "conditions" => {
                    encoding::string::encode(tag, &"fenced".to_owned(), &mut out);
                }
                _ if UNSET.contains(&(method, field.name())) => {}
                Type::Message => {
                    encoding::bytes::encode(
                        tag,
                        &self.encode(method, field.type_name())?,
                        &mut out,
                    );
                }
                Type::String if field.name() == "key" => {
                    encoding::string::encode(tag, &"*".to_owned(), &mut out);
                }
                Type::String if (method, field.name()) == ("GetJob", "state") => {
                    encoding::string::encode(tag, &"succeeded".to_owned(), &mut out);
                }
                _ if self.fields == Fields::Absent => {}
                Type::String => {
                    let text = match field.name() {
                        "state" => "Normal",
                        // `restart --rolling` connects to the addresses that it is given.
                        _ => &self.address,
                    };
                    encoding::string::encode(tag, &text.to_owned(), &mut out);
                }
                Type::Bytes => encoding::bytes::encode(tag, &vec![1_u8; 16], &mut out),
                Type::Double => encoding::double::encode(tag, &0.5, &mut out),
                Type::Float => encoding::float::encode(tag, &0.5, &mut out),
                Type::Fixed32 | Type::Sfixed32 => encoding::fixed32::encode(tag, &1, &mut out),
                Type::Fixed64 | Type::Sfixed64 => encoding::fixed64::encode(tag, &1, &mut out),
                _ => encoding::uint64::encode(tag, &1, &mut out),
            }
        }
        Ok(out)
    }
}
