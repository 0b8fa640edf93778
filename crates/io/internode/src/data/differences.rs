//! Encodes the start of a frame as its differences from earlier frames, as described in `docs/formats/data-frames.md`.
//!
//! The numbers in the header are compared with those of the previous frame. The start of the *body*, which follows
//! them, is compared with that of the previous frame of the same kind.

use super::edits::{Editor, RUN_BYTES_MAX};
use super::frame::{Direction, LENGTH_BYTES};
use bytes::{Buf, BufMut, BytesMut};
use prost::encoding::{decode_varint, encode_varint};

/// An upper bound for the encoded start of a frame: its mask, kind, seven varints and edits.
pub(super) const ENCODED_BYTES_MAX: usize = 2 + 7 * 10 + 2 * RUN_BYTES_MAX;
const SLOTS: usize = 16;
/// The bits of the mask that do not stand for a [`Field`].
const KIND_DIFFERS: u8 = 0x40;
const BODY_DIFFERS: u8 = 0x80;

/// A number in the header.
#[derive(Clone, Copy)]
struct Field {
    /// Its bit in the mask.
    bit: u8,
    /// The increase from one frame to the next that needs no bytes.
    step: u64,
    /// The number is rounded up to a multiple of this.
    unit: u64,
    /// The latest value, in units.
    value: u64,
}

impl Field {
    const fn new(bit: u8, step: u64, unit: u64) -> Self {
        Self {
            bit,
            step,
            unit,
            value: 0,
        }
    }
}

/// The fields in the order of [`Direction::fields`].
const FIELDS: [Field; 6] = [
    Field::new(0x01, 1, 1),     // id
    Field::new(0x02, 0, 1),     // epoch
    Field::new(0x04, 0, 1),     // clock
    Field::new(0x08, 0, 1),     // history
    Field::new(0x10, 0, 1_000), // time left, whose microseconds are noise
    Field::new(0x20, 1, 1),     // ticket
];

/// The latest body of one kind of frame.
#[derive(Clone, Copy)]
struct Slot {
    body_bytes: u32,
    prefix: [u8; RUN_BYTES_MAX],
}

/// The state that both ends keep for one direction of a connection.
pub(super) struct Differences {
    direction: Direction,
    kind: u8,
    fields: [Field; 6],
    slots: [Slot; SLOTS],
    editor: Editor,
}

impl Differences {
    pub(super) fn new(direction: Direction) -> Self {
        let slot = Slot {
            body_bytes: 0,
            prefix: [0; RUN_BYTES_MAX],
        };
        Self {
            direction,
            kind: 0,
            fields: FIELDS,
            slots: [slot; SLOTS],
            editor: Editor::default(),
        }
    }

    /// Encodes the start of a valid frame, which is given without its length. Returns the rest of the frame.
    pub(super) fn encode<'a>(&mut self, mut frame: &'a [u8], out: &mut Vec<u8>) -> &'a [u8] {
        let mask_offset = out.len();
        let mut mask = 0;
        out.push(mask);
        let kind = frame.get_u8();
        if std::mem::replace(&mut self.kind, kind) != kind {
            mask |= KIND_DIFFERS;
            out.push(kind);
        }
        for field in fields_of(&mut self.fields, self.direction, kind) {
            let expected = field.value.wrapping_add(field.step);
            field.value = frame.get_u64().div_ceil(field.unit);
            if field.value != expected {
                mask |= field.bit;
                put_difference(expected, field.value, out);
            }
        }
        let (prefix, rest) = frame.split_at(frame.len().min(RUN_BYTES_MAX));
        let slot = slot_of(&mut self.slots, kind);
        let old = slot.prefix.split_at_mut(prefix.len()).0;
        if slot.body_bytes as usize != frame.len() || old != prefix {
            mask |= BODY_DIFFERS;
            put_difference(slot.body_bytes.into(), frame.len() as u64, out);
            let is_id = |offset| self.direction.has_id_at(kind, prefix, offset);
            self.editor.encode(old, prefix, is_id, out);
            slot.body_bytes = frame.len() as u32;
            old.copy_from_slice(prefix);
        }
        *out.get_mut(mask_offset).expect("the mask was appended") = mask;
        rest
    }

    /// Restores the length and the start of a frame. Returns the size of its rest, or `None` if `input` is malformed.
    pub(super) fn decode(&mut self, input: &mut &[u8], out: &mut BytesMut) -> Option<usize> {
        let mask = input.try_get_u8().ok()?;
        if mask & KIND_DIFFERS != 0 {
            self.kind = input.try_get_u8().ok()?;
        }
        let mut header_bytes = 1;
        for field in fields_of(&mut self.fields, self.direction, self.kind) {
            field.value = field.value.wrapping_add(field.step);
            if mask & field.bit != 0 {
                field.value = add_difference(field.value, input)?;
            }
            header_bytes += 8;
        }
        let slot = slot_of(&mut self.slots, self.kind);
        if mask & BODY_DIFFERS != 0 {
            slot.body_bytes = u32::try_from(add_difference(slot.body_bytes.into(), input)?).ok()?;
        }
        let prefix = slot
            .prefix
            .get_mut(..RUN_BYTES_MAX.min(slot.body_bytes as usize))?;
        if mask & BODY_DIFFERS != 0 {
            self.editor.apply(input, prefix)?;
        }
        out.reserve(LENGTH_BYTES + header_bytes as usize + prefix.len());
        out.put_u32(slot.body_bytes.checked_add(header_bytes)?);
        out.put_u8(self.kind);
        for field in fields_of(&mut self.fields, self.direction, self.kind) {
            out.put_u64(field.value.saturating_mul(field.unit));
        }
        out.extend_from_slice(prefix);
        Some(slot.body_bytes as usize - prefix.len())
    }
}

fn fields_of(
    fields: &mut [Field],
    direction: Direction,
    kind: u8,
) -> impl Iterator<Item = &mut Field> {
    fields
        .iter_mut()
        .zip(direction.fields(kind))
        .filter_map(|(field, is_present)| is_present.then_some(field))
}

fn slot_of(slots: &mut [Slot; SLOTS], kind: u8) -> &mut Slot {
    slots
        .get_mut(usize::from(kind) % SLOTS)
        .expect("the index is below SLOTS")
}

/// Appends `new - old` as a zigzag varint.
fn put_difference(old: u64, new: u64, out: &mut Vec<u8>) {
    let difference = new.wrapping_sub(old).cast_signed();
    encode_varint(
        ((difference << 1) ^ (difference >> 63)).cast_unsigned(),
        out,
    );
}

fn add_difference(old: u64, input: &mut &[u8]) -> Option<u64> {
    let zigzag = decode_varint(input).ok()?;
    Some(old.wrapping_add((zigzag >> 1) ^ (zigzag & 1).wrapping_neg()))
}
