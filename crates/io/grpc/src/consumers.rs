//! The calls about the named consumers of a change feed.

use crate::admission::Caller;
use crate::proto;
use crate::proto::alter_consumer_request::Action;
use crate::proto::consumer_start::Start as ProtoStart;
use prost::Message;
use quorate_cluster::Metadata;
use quorate_feed::{FeedError, MemberSync, Start};
use quorate_request::{
    ConsumerAction, ConsumerReply, ConsumerRequest, Frontend, Options, Reservation, decode_cursor,
    encode_cursor,
};
use quorate_types::RequestError;

pub(crate) async fn sync<F: Frontend>(
    frontend: &F,
    message: proto::SyncConsumerRequest,
    caller: &Caller,
) -> Result<proto::SyncConsumerResponse, FeedError> {
    let (options, _held) = options_of(caller, message.encoded_len())?;
    let metadata = frontend.metadata();
    let acknowledged = match message.cursor.as_str() {
        "" => None,
        text => Some(decode_cursor(&metadata, text)?),
    };
    let sync = Box::new(MemberSync {
        member: message.member,
        fence: message.fence,
        acknowledged,
        resolved_micros: message.resolved,
        lease_secs: message.lease_secs,
        is_leaving: message.leave,
        is_exclusive: message.exclusive,
    });
    let start = start_of(&metadata, message.start.unwrap_or_default())?;
    let request = ConsumerRequest {
        keyspace: message.keyspace,
        table: message.table,
        consumer: message.consumer,
        action: ConsumerAction::Sync { sync, start },
        options,
    };
    let ConsumerReply::Assigned(assignment, table) = frontend.consumers(request).await? else {
        return Err(wrong_reply());
    };
    let mut response = proto::SyncConsumerResponse {
        fence: assignment.fence,
        lease_left_millis: assignment.lease_left_micros / 1_000,
        resolved: assignment.resolved_micros,
        ..Default::default()
    };
    if let Some(cursor) = &assignment.cursor {
        let streams = cursor.streams.iter();
        response.streams = streams.map(|(stream, _)| u32::from(*stream)).collect();
        response.cursor = encode_cursor(&frontend.metadata(), &table, cursor);
    }
    Ok(response)
}

pub(crate) async fn list<F: Frontend>(
    frontend: &F,
    message: proto::ListConsumersRequest,
    caller: &Caller,
) -> Result<proto::ListConsumersResponse, FeedError> {
    let (options, _held) = options_of(caller, message.encoded_len())?;
    let request = ConsumerRequest {
        keyspace: message.keyspace,
        table: message.table,
        consumer: String::new(),
        action: ConsumerAction::List,
        options,
    };
    let ConsumerReply::Listed(reports) = frontend.consumers(request).await? else {
        return Err(wrong_reply());
    };
    let consumers = reports.into_iter().map(|report| proto::NamedConsumer {
        name: report.name,
        members: report
            .members
            .into_iter()
            .map(|member| proto::ConsumerMember {
                id: member.id,
                streams: member.streams,
            })
            .collect(),
        pending: report.pending,
        lag_secs: report.lag_secs,
        retention_secs: report.retention_secs,
        scanning: report.scanning,
        expired: report.expired,
    });
    Ok(proto::ListConsumersResponse {
        consumers: consumers.collect(),
    })
}

pub(crate) async fn alter<F: Frontend>(
    frontend: &F,
    message: proto::AlterConsumerRequest,
    caller: &Caller,
) -> Result<proto::Void, FeedError> {
    let (options, _held) = options_of(caller, message.encoded_len())?;
    let action = match message.action {
        Some(Action::Reset(start)) => ConsumerAction::Reset(start_of(&frontend.metadata(), start)?),
        Some(Action::RetentionSecs(secs)) => ConsumerAction::Retain(secs),
        Some(Action::Remove(_)) => ConsumerAction::Drop,
        None => return Err(RequestError::Invalid("the request has no action".to_owned()).into()),
    };
    let request = ConsumerRequest {
        keyspace: message.keyspace,
        table: message.table,
        consumer: message.consumer,
        action,
        options,
    };
    frontend.consumers(request).await?;
    Ok(proto::Void {})
}

/// Returns the options of a request, and the reservation for its message.
fn options_of(caller: &Caller, bytes: usize) -> Result<(Options, Reservation), RequestError> {
    let held = caller.share.hold(bytes)?;
    let mut options = Options::default();
    caller.complete(&mut options, &held);
    Ok((options, held))
}

fn start_of(metadata: &Metadata, start: proto::ConsumerStart) -> Result<Start, FeedError> {
    Ok(match start.start {
        None => Start::Now,
        Some(ProtoStart::Cursor(text)) => Start::Cursor(decode_cursor(metadata, &text)?.into()),
        Some(ProtoStart::Oldest(_)) => Start::Oldest,
        Some(ProtoStart::Time(micros)) => Start::Time(micros),
        Some(ProtoStart::InitialScan(_)) => Start::InitialScan,
    })
}

fn wrong_reply() -> FeedError {
    RequestError::Server("internal error: the reply does not match the request".to_owned()).into()
}
