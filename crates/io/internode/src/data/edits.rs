//! Describes a short run of bytes by the edits that turn an earlier run into it.

use bytes::Buf;

/// Codes below this keep 1 to 128 bytes. The 64 codes from it on replace 1 to 64 bytes.
const REPLACE: u8 = 0x80;
const REPLACED_BYTES_MAX: usize = 64;
const NEW_ID: u8 = 0xc0;
const KNOWN_ID: u8 = 0xc1;
const REPLACE_REST: u8 = 0xc2;
/// Keeping fewer bytes would not pay for the code that resumes replacing.
const KEPT_BYTES_MIN: usize = 3;
const ID_BYTES: usize = 16;
const IDS_MAX: usize = 256;

/// The maximum length of a run.
pub(super) const RUN_BYTES_MAX: usize = 128;

/// The host ids and table ids that one direction of a connection has carried. Each is later sent as its index.
#[derive(Debug, Default)]
pub(super) struct Editor {
    ids: Vec<[u8; ID_BYTES]>,
}

impl Editor {
    /// Appends the edits that turn `old` into `new`. `is_id` says whether an id starts at an offset.
    pub(super) fn encode(
        &mut self,
        old: &[u8],
        new: &[u8],
        is_id: impl Fn(usize) -> bool,
        out: &mut Vec<u8>,
    ) {
        // The edits cover everything before `pending`, whose first `changed` bytes must be replaced.
        let mut pending = new;
        let mut changed = 0;
        while let Some((replaced, rest @ [_, ..])) = pending.split_at_checked(changed) {
            let offset = new.len() - rest.len();
            let pairs = rest.iter().zip(old.iter().skip(offset));
            let kept = pairs.take_while(|(new, old)| new == old).count();
            let covered = if kept >= KEPT_BYTES_MIN.min(rest.len()) {
                put_replacement(replaced, out);
                out.push((kept - 1) as u8);
                kept
            } else if let Some(id) = rest.first_chunk()
                && is_id(offset)
            {
                put_replacement(replaced, out);
                self.put_id(*id, out);
                ID_BYTES
            } else {
                changed += 1;
                continue;
            };
            pending = rest.split_at(covered).1;
            changed = 0;
        }
        if !pending.is_empty() {
            out.push(REPLACE_REST);
            out.extend_from_slice(pending);
        }
    }

    fn put_id(&mut self, id: [u8; ID_BYTES], out: &mut Vec<u8>) {
        if let Some(index) = self.ids.iter().position(|known| *known == id) {
            out.extend([KNOWN_ID, index as u8]);
        } else {
            out.push(NEW_ID);
            out.extend(id);
            self.remember(id);
        }
    }

    fn remember(&mut self, id: [u8; ID_BYTES]) {
        if self.ids.len() == IDS_MAX {
            self.ids.clear();
        }
        self.ids.push(id);
    }

    /// Applies edits from `input` until they have covered `run`. Returns `None` if they are malformed.
    pub(super) fn apply(&mut self, input: &mut &[u8], mut run: &mut [u8]) -> Option<()> {
        while !run.is_empty() {
            let replacement: &[u8] = match input.try_get_u8().ok()? {
                code @ ..REPLACE => {
                    run.split_off_mut(..=usize::from(code))?;
                    continue;
                }
                code @ REPLACE..NEW_ID => input.split_off(..=usize::from(code - REPLACE))?,
                NEW_ID => {
                    let id = input.split_off(..ID_BYTES)?;
                    self.remember(id.try_into().ok()?);
                    id
                }
                KNOWN_ID => self
                    .ids
                    .get(usize::from(input.try_get_u8().ok()?))?
                    .as_slice(),
                REPLACE_REST => input.split_off(..run.len())?,
                _ => return None,
            };
            run.split_off_mut(..replacement.len())?
                .copy_from_slice(replacement);
        }
        Some(())
    }
}

fn put_replacement(bytes: &[u8], out: &mut Vec<u8>) {
    for part in bytes.chunks(REPLACED_BYTES_MAX) {
        out.push(REPLACE + (part.len() - 1) as u8);
        out.extend_from_slice(part);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::noise;

    #[test]
    fn edits_restore_any_run_also_after_the_ids_overflow() {
        let (mut sender, mut receiver) = (Editor::default(), Editor::default());
        let mut old = [0; RUN_BYTES_MAX];
        for round in 0..1_000 {
            let mut new = old[..=round % RUN_BYTES_MAX].to_vec();
            let random = noise(round as u64, 2 * RUN_BYTES_MAX);
            let (choices, values) = random.split_at(RUN_BYTES_MAX);
            for (byte, (choice, value)) in new.iter_mut().zip(choices.iter().zip(values)) {
                if usize::from(*choice) % (1 + round % 9) == 0 {
                    *byte = *value;
                }
            }
            if let Some(id) = new.first_chunk_mut() {
                *id = [values[0] % 20; ID_BYTES];
            }
            let mut edits = Vec::new();
            sender.encode(&old, &new, |offset| offset % 40 == 0, &mut edits);
            assert!(edits.len() <= 2 * RUN_BYTES_MAX && sender.ids.len() <= IDS_MAX);
            let mut input = &edits[..];
            receiver.apply(&mut input, &mut old[..new.len()]).unwrap();
            assert!(old.starts_with(&new) && input.is_empty(), "{round}");
        }
    }
}
