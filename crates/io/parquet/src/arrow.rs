//! Reads the Arrow schema in a file's metadata, which has the units of times that are stored as plain
//! integers. It is a FlatBuffers message, defined by Arrow's `Message.fbs` and `Schema.fbs`.

use crate::Unit;
use crate::schema_check::{DEPTH_MAX, FIELDS_MAX};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub(crate) const KEY: &str = "ARROW:schema";

const MESSAGE_HEADER: usize = 2;
const SCHEMA_FIELDS: usize = 1;
const FIELD_TYPE_TAG: usize = 2;
const FIELD_TYPE: usize = 3;
const FIELD_CHILDREN: usize = 5;
const FIELD_METADATA: usize = 6;

const DATE: u8 = 8;
const TIME: u8 = 9;
const TIMESTAMP: u8 = 10;
const DURATION: u8 = 18;

/// The nanoseconds of each value of Arrow's `TimeUnit`.
const UNIT_NANOS: [i64; 4] = [1_000_000_000, 1_000_000, 1_000, 1];

/// Returns the unit of each leaf, or `None` if the metadata is invalid.
pub(crate) fn leaf_units(encoded: &[u8]) -> Option<Vec<Option<Unit>>> {
    let message = STANDARD.decode(encoded).ok()?;
    // The message follows an optional marker and its length.
    let bytes = message
        .strip_prefix(&[0xff; 4])
        .unwrap_or(&message)
        .get(4..)?;
    let schema = Object { bytes, offset: 0 }
        .follow()?
        .child(MESSAGE_HEADER)?;
    let mut walk = Walk {
        units: Vec::new(),
        visits_left: 16 * FIELDS_MAX,
    };
    for field in walk.tables(schema, SCHEMA_FIELDS)? {
        walk.add_field(field, DEPTH_MAX)?;
    }
    Some(walk.units)
}

struct Walk {
    units: Vec<Option<Unit>>,
    /// Tables can be shared, so a short message can describe a huge tree.
    visits_left: usize,
}

impl Walk {
    /// Returns the elements of a vector of tables. An absent vector is empty.
    fn tables<'b>(&mut self, parent: Object<'b>, slot: usize) -> Option<Vec<Object<'b>>> {
        let Some(vector) = parent.child(slot) else {
            return Some(Vec::new());
        };
        let count = vector.number()?;
        self.visits_left = self.visits_left.checked_sub(count)?;
        (1..=count)
            .map(|number| vector.after(4 * number).follow())
            .collect()
    }

    fn add_field(&mut self, field: Object<'_>, depth_left: usize) -> Option<()> {
        let children = self.tables(field, FIELD_CHILDREN)?;
        if children.is_empty() {
            let metadata = self.tables(field, FIELD_METADATA)?;
            self.units
                .push(period(&metadata).or_else(|| time_unit(field)));
        }
        children
            .into_iter()
            .try_for_each(|child| self.add_field(child, depth_left.checked_sub(1)?))
    }
}

fn period(metadata: &[Object<'_>]) -> Option<Unit> {
    const PARAMETER_BYTES_MAX: usize = 64;
    let value = |key: &[u8]| {
        metadata
            .iter()
            .find(|entry| entry.string(0) == Some(key))?
            .string(1)
    };
    if value(b"ARROW:extension:name")? != b"pandas.period" {
        return None;
    }
    let parameters = value(b"ARROW:extension:metadata")
        .filter(|json| json.len() <= PARAMETER_BYTES_MAX)
        .and_then(|json| serde_json::from_slice::<serde_json::Value>(json).ok());
    let frequency = parameters
        .as_ref()
        .and_then(|json| json.get("freq")?.as_str());
    Some(Unit::of_period(frequency.unwrap_or_default()))
}

fn time_unit(field: Object<'_>) -> Option<Unit> {
    let [tag] = field.slot(FIELD_TYPE_TAG)?.read()?;
    let unit = match field.child(FIELD_TYPE)?.slot(0) {
        Some(unit) => u16::from_le_bytes(unit.read()?),
        // The default is seconds for timestamps, and milliseconds for the other types.
        None => u16::from(tag != TIMESTAMP),
    };
    let nanos = *UNIT_NANOS.get(usize::from(unit))?;
    match tag {
        DATE if unit == 0 => Some(Unit::Day),
        DATE | TIMESTAMP => Some(Unit::Timestamp { nanos }),
        TIME => Some(Unit::Time { nanos }),
        DURATION => Some(Unit::Duration { nanos }),
        _ => None,
    }
}

/// A table, vector, string or scalar in a FlatBuffers message.
#[derive(Clone, Copy)]
struct Object<'b> {
    bytes: &'b [u8],
    offset: usize,
}

impl<'b> Object<'b> {
    const fn after(self, distance: usize) -> Self {
        Self {
            offset: self.offset + distance,
            ..self
        }
    }

    fn read<const N: usize>(self) -> Option<[u8; N]> {
        self.bytes.get(self.offset..)?.first_chunk().copied()
    }

    fn number(self) -> Option<usize> {
        Some(u32::from_le_bytes(self.read()?) as usize)
    }

    /// Follows the reference that is stored here.
    fn follow(self) -> Option<Self> {
        Some(self.after(self.number()?))
    }

    /// Finds a field of this table through its vtable, which lists two sizes and then the fields' offsets.
    fn slot(self, slot: usize) -> Option<Self> {
        let distance = i32::from_le_bytes(self.read()?) as isize;
        let vtable = Self {
            offset: self.offset.checked_add_signed(-distance)?,
            ..self
        };
        let entry = |index: usize| {
            Some(usize::from(u16::from_le_bytes(
                vtable.after(2 * index).read()?,
            )))
        };
        let offset = entry(slot + 2)?;
        (slot + 2 < entry(0)? / 2 && offset != 0).then(|| self.after(offset))
    }

    fn child(self, slot: usize) -> Option<Self> {
        self.slot(slot)?.follow()
    }

    fn string(self, slot: usize) -> Option<&'b [u8]> {
        let string = self.child(slot)?;
        self.bytes.get(string.offset + 4..)?.get(..string.number()?)
    }
}
