//! A protobuf codec that bounds the memory of decoded requests.
//!
//! An empty value takes two bytes on the wire and forty in memory, so the elements of a large
//! request are counted before it is decoded.

use crate::v1;
use bytes::{Buf, Bytes};
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::any::TypeId;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder};
use tonic_prost::{ProstCodec, ProstDecoder, ProstEncoder};

/// Maximum size of a request: the largest native protocol frame plus protobuf overhead.
pub const REQUEST_BYTES_MAX: usize = 17 << 20;
/// Maximum number of statements, values and names in one request.
const ELEMENTS_MAX: usize = 1 << 18;
/// Maximum number of parts in all values of one request.
const PARTS_MAX: usize = 1 << 20;
/// Shorter messages cannot exceed the element limit and are not counted.
const COUNTED_BYTES_MIN: usize = 64 << 10;

/// The decoder rejects messages that are nested more deeply.
const DEPTH_MAX: usize = 100;

/// The codec of all our services.
#[derive(Debug)]
pub(crate) struct Counting<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Counting<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> Codec for Counting<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = CountingDecoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::default().encoder()
    }

    fn decoder(&mut self) -> Self::Decoder {
        CountingDecoder(ProstCodec::<T, U>::default().decoder())
    }
}

/// A decoder that checks the element limit first.
#[derive(Debug)]
pub(crate) struct CountingDecoder<U>(ProstDecoder<U>);

impl<U: Message + Default + 'static> Decoder for CountingDecoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, source: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        // The message is contiguous in the buffer when it is decoded.
        check_counts::<U>(source.chunk())?;
        self.0.decode(source)
    }
}

/// Decodes a request as the generated services do.
///
/// # Errors
/// Fails if the message is malformed or has too many elements.
pub fn decode_request<U: Message + Default + 'static>(message: Bytes) -> Result<U, Status> {
    check_counts::<U>(&message)?;
    U::decode(message).map_err(|error| Status::internal(error.to_string()))
}

fn check_counts<U: 'static>(message: &[u8]) -> Result<(), Status> {
    if message.len() < COUNTED_BYTES_MIN {
        return Ok(());
    }
    let counts = count(message, repeated_in(TypeId::of::<U>()));
    if counts.elements > ELEMENTS_MAX {
        return Err(Status::invalid_argument(format!(
            "The request has more than {ELEMENTS_MAX} statements, values and names"
        )));
    }
    if counts.parts > PARTS_MAX {
        return Err(Status::invalid_argument(format!(
            "The values of the request have more than {PARTS_MAX} parts: send large collections in the wire encoding"
        )));
    }
    Ok(())
}

/// A field that is repeated or has repeated fields in it.
struct Field {
    number: u32,
    content: Content,
}

enum Content {
    Message(&'static [Field]),
    /// A `Value`, which can contain other values.
    Value,
}

const fn field(number: u32, fields: &'static [Field]) -> Field {
    Field {
        number,
        content: Content::Message(fields),
    }
}

const VALUES: Field = Field {
    number: 3,
    content: Content::Value,
};
/// Values and names.
const EXECUTE: &[Field] = &[VALUES, field(4, &[])];
/// Statements with their values.
const BATCH: &[Field] = &[field(2, &[VALUES])];
/// Column names, and rows with their keys and cells.
const LOAD: &[Field] = &[field(3, &[]), field(4, &[field(1, &[]), field(2, &[])])];
const SESSION: &[Field] = &[field(2, EXECUTE), field(4, BATCH), field(5, LOAD)];

/// Returns the fields to count in a message type. Responses are trusted, because the client
/// requested them.
fn repeated_in(message: TypeId) -> &'static [Field] {
    if message == TypeId::of::<v1::SessionRequest>() {
        SESSION
    } else if message == TypeId::of::<v1::ExecuteRequest>() {
        EXECUTE
    } else if message == TypeId::of::<v1::BatchRequest>() {
        BATCH
    } else if message == TypeId::of::<v1::LoadRequest>() {
        LOAD
    } else if message == TypeId::of::<v1::RecoverRequest>() {
        const { &[field(1, &[])] }
    } else if message == TypeId::of::<v1::RestoreRequest>() {
        const { &[field(5, &[])] }
    } else if message == TypeId::of::<v1::WhatIfRequest>() {
        const { &[field(8, &[])] }
    } else if message == TypeId::of::<v1::GetReportRequest>() {
        const { &[field(2, &[])] }
    } else {
        &[]
    }
}

#[derive(Default)]
struct Counts {
    elements: usize,
    parts: usize,
}

/// Counts the occurrences of `fields`, recursively.
fn count(message: &[u8], fields: &[Field]) -> Counts {
    let mut counts = Counts::default();
    if fields.is_empty() {
        return counts;
    }
    for (number, inside) in nested_fields(message) {
        let Some(field) = fields.iter().find(|field| field.number == number) else {
            continue;
        };
        counts.elements += 1;
        match field.content {
            Content::Value => counts.parts += count_parts(inside, DEPTH_MAX),
            Content::Message(fields) => {
                let inner = count(inside, fields);
                counts.elements += inner.elements;
                counts.parts += inner.parts;
            }
        }
    }
    counts
}

/// Counts the parts of a `Value` at all depths, and stops soon after the limit.
fn count_parts(value: &[u8], depth_left: usize) -> usize {
    /// The field number of `Value.parts`.
    const PARTS: u32 = 7;
    /// The decoder makes room for this many parts as soon as there is one.
    const CAPACITY_MIN: usize = 4;
    let mut direct = 0;
    let mut nested = 0;
    let lists = nested_fields(value).filter(|(number, _)| *number == PARTS);
    for (_, part) in lists.flat_map(|(_, list)| nested_fields(list)) {
        if depth_left == 0 || direct + nested > PARTS_MAX {
            break;
        }
        direct += 1;
        if !part.is_empty() {
            nested += count_parts(part, depth_left - 1);
        }
    }
    if direct == 0 {
        0
    } else {
        direct.max(CAPACITY_MIN) + nested
    }
}

/// Yields the number and content of each length-delimited field. Stops at malformed input, which the decoder then
/// rejects.
fn nested_fields(mut message: &[u8]) -> impl Iterator<Item = (u32, &[u8])> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (number, wire_type) = decode_key(&mut message).ok()?;
            if wire_type == WireType::LengthDelimited {
                let length = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                return Some((number, message.split_off(..length)?));
            }
            skip_field(wire_type, number, &mut message, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::batch_request::Statement;

    fn count(message: &[u8], fields: &[Field]) -> usize {
        super::count(message, fields).elements
    }

    #[test]
    fn parts_are_counted_at_every_depth() {
        let list = |part, count| v1::Value {
            kind: Some(v1::value::Kind::Parts(v1::Parts {
                parts: vec![part; count],
            })),
        };
        let statement = Statement {
            values: vec![list(list(v1::Value::default(), 10), 5)],
            ..Statement::default()
        };
        let batch = v1::BatchRequest {
            statements: vec![statement; 2],
            ..v1::BatchRequest::default()
        };
        assert_eq!(super::count(&batch.encode_to_vec(), BATCH).parts, 110);
    }

    fn execute(values: usize) -> v1::ExecuteRequest {
        v1::ExecuteRequest {
            values: vec![v1::Value::default(); values],
            names: vec![String::new(); 2],
            options: Some(v1::Options::default()),
            ..v1::ExecuteRequest::default()
        }
    }

    #[test]
    fn nested_repeated_fields_are_counted() {
        let statement = Statement {
            values: vec![v1::Value::default(); 5],
            ..Statement::default()
        };
        let batch = v1::BatchRequest {
            statements: vec![statement; 7],
            ..v1::BatchRequest::default()
        };
        assert_eq!(count(&execute(10).encode_to_vec(), EXECUTE), 12);
        assert_eq!(count(&batch.encode_to_vec(), BATCH), 42);
        let within = |request| v1::SessionRequest {
            id: 9,
            request: Some(request),
        };
        let executes = within(v1::session_request::Request::Execute(execute(10)));
        let batches = within(v1::session_request::Request::Batch(batch));
        assert_eq!(count(&executes.encode_to_vec(), SESSION), 13);
        assert_eq!(count(&batches.encode_to_vec(), SESSION), 43);
        let row = v1::LoadRow {
            key: vec![Bytes::new(); 2],
            cells: vec![v1::LoadCell::default(); 3],
            ..v1::LoadRow::default()
        };
        let loads = within(v1::session_request::Request::Load(v1::LoadRequest {
            columns: vec![String::new(); 3],
            rows: vec![row; 10],
            ..v1::LoadRequest::default()
        }));
        assert_eq!(count(&loads.encode_to_vec(), SESSION), 64);
    }

    #[test]
    fn the_tables_name_repeated_fields() {
        // Each additional element adds one to the count.
        let one = count(&execute(1).encode_to_vec(), EXECUTE);
        assert_eq!(count(&execute(2).encode_to_vec(), EXECUTE), one + 1);
        assert_eq!(count(&[0xff; 20], EXECUTE), 0);
        assert_eq!(count(&[0x1a, 200, 1], EXECUTE), 0);
    }
}
