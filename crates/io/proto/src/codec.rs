//! A protobuf codec that bounds the memory of decoded requests.
//!
//! An empty value takes two bytes on the wire and forty in memory, so the elements of a large
//! request are counted before it is decoded.

use crate::v1;
use bytes::Buf;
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
/// Shorter messages cannot exceed the element limit and are not counted.
const COUNTED_BYTES_MIN: usize = 64 << 10;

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
        let repeated = repeated_in(TypeId::of::<U>());
        // The message is contiguous in the buffer when it is decoded.
        if source.remaining() >= COUNTED_BYTES_MIN && count(source.chunk(), repeated) > ELEMENTS_MAX
        {
            return Err(Status::invalid_argument(format!(
                "The request has more than {ELEMENTS_MAX} statements, values and names"
            )));
        }
        self.0.decode(source)
    }
}

/// A field that is repeated or has repeated fields in it.
struct Field {
    number: u32,
    fields: &'static [Self],
}

const fn field(number: u32, fields: &'static [Field]) -> Field {
    Field { number, fields }
}

/// Values and names.
const EXECUTE: &[Field] = &[field(3, &[]), field(4, &[])];
/// Statements with their values.
const BATCH: &[Field] = &[field(2, &[field(3, &[])])];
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
    } else {
        &[]
    }
}

/// Counts the occurrences of `fields`, recursively. Stops at malformed input, which the decoder
/// then rejects.
fn count(mut message: &[u8], fields: &[Field]) -> usize {
    let mut found = 0;
    while !message.is_empty() && !fields.is_empty() {
        let Ok((number, wire_type)) = decode_key(&mut message) else {
            break;
        };
        let known = fields.iter().find(|field| field.number == number);
        let Some(known) = known.filter(|_| wire_type == WireType::LengthDelimited) else {
            if skip_field(wire_type, number, &mut message, DecodeContext::default()).is_err() {
                break;
            }
            continue;
        };
        let length = decode_varint(&mut message).ok();
        let length = length.and_then(|length| usize::try_from(length).ok());
        let Some((inside, rest)) = length.and_then(|length| message.split_at_checked(length))
        else {
            break;
        };
        found += 1 + count(inside, known.fields);
        message = rest;
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::batch_request::Statement;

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
            key: vec![bytes::Bytes::new(); 2],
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
