//! The messages that carry one copy of a write to the replicas of another datacenter.

use crate::message::PeerRequest;
use bytes::{Buf, BufMut, Bytes};
use quorate_types::{Epoch, HostId};
use uuid::Uuid;

/// One step of a forwarded write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forward {
    /// Identifies the write among those of its coordinator.
    pub ticket: u64,
    /// What the receiver must do.
    pub step: ForwardStep,
    /// The mutation. It is empty in a claim.
    pub mutation: Bytes,
}

/// The role of a message in a forwarded write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardStep {
    /// From the coordinator to the forwarder: send a copy to these replicas, and apply the mutation.
    Distribute(WriteMode, Vec<HostId>),
    /// From the forwarder to a replica: keep the mutation for a claim by this coordinator.
    Copy(HostId),
    /// From the coordinator to a replica: apply the copy.
    Claim(WriteMode),
}

/// The request as which a replica executes a mutation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteMode {
    /// [`PeerRequest::Mutate`].
    Plain,
    /// [`PeerRequest::MutateChecked`].
    Checked,
    /// [`PeerRequest::Hint`], with the time of the write in milliseconds and the epoch of its plan.
    Late(u64, Epoch),
}

impl WriteMode {
    /// Returns the request that sends a mutation directly.
    #[inline]
    pub const fn request(self, mutation: Bytes) -> PeerRequest {
        match self {
            Self::Plain => PeerRequest::Mutate(mutation),
            Self::Checked => PeerRequest::MutateChecked(mutation),
            Self::Late(created_millis, epoch) => PeerRequest::Hint {
                mutation,
                created_millis,
                epoch,
            },
        }
    }

    fn put(self, out: &mut Vec<u8>) {
        match self {
            Self::Plain => out.push(0),
            Self::Checked => out.push(1),
            Self::Late(created_millis, epoch) => {
                out.push(2);
                out.put_u64(created_millis);
                out.put_u64(epoch.0);
            }
        }
    }

    fn take(bytes: &mut Bytes) -> Option<Self> {
        Some(match bytes.try_get_u8().ok()? {
            0 => Self::Plain,
            1 => Self::Checked,
            2 => Self::Late(bytes.try_get_u64().ok()?, Epoch(bytes.try_get_u64().ok()?)),
            _ => return None,
        })
    }
}

impl Forward {
    /// Returns the request for one step.
    pub fn request(ticket: u64, step: ForwardStep, mutation: Bytes) -> PeerRequest {
        PeerRequest::Forward(Box::new(Self {
            ticket,
            step,
            mutation,
        }))
    }

    /// Encodes the fields that precede the mutation.
    pub(crate) fn head(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64);
        out.put_u64(self.ticket);
        match &self.step {
            ForwardStep::Distribute(mode, replicas) => {
                out.push(0);
                mode.put(&mut out);
                out.put_u16(replicas.len() as u16);
                out.extend(replicas.iter().flat_map(|host| host.0.into_bytes()));
            }
            ForwardStep::Copy(coordinator) => {
                out.push(1);
                out.put_slice(coordinator.0.as_bytes());
            }
            ForwardStep::Claim(mode) => {
                out.push(2);
                mode.put(&mut out);
            }
        }
        out
    }

    /// Decodes a head and the mutation that follows it.
    pub(crate) fn decode(mut bytes: Bytes) -> Option<PeerRequest> {
        let host = |bytes: &mut Bytes| Some(HostId(Uuid::from_u128(bytes.try_get_u128().ok()?)));
        let ticket = bytes.try_get_u64().ok()?;
        let step = match bytes.try_get_u8().ok()? {
            0 => {
                let mode = WriteMode::take(&mut bytes)?;
                let replicas = (0..bytes.try_get_u16().ok()?).map(|_| host(&mut bytes));
                ForwardStep::Distribute(mode, replicas.collect::<Option<_>>()?)
            }
            1 => ForwardStep::Copy(host(&mut bytes)?),
            2 => ForwardStep::Claim(WriteMode::take(&mut bytes)?),
            _ => return None,
        };
        Some(Self::request(ticket, step, bytes))
    }
}

/// Encodes the recipients of [`crate::PeerReply::PartlyForwarded`].
pub(crate) fn encode_hosts(hosts: &[HostId]) -> Bytes {
    hosts.iter().flat_map(|host| host.0.into_bytes()).collect()
}

pub(crate) fn decode_hosts(bytes: &[u8]) -> Option<Vec<HostId>> {
    let hosts = bytes
        .chunks(16)
        .map(|id| Uuid::from_slice(id).ok().map(HostId));
    hosts.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{request_from_proto, request_to_proto};

    #[test]
    fn every_step_round_trips_and_a_truncated_one_is_rejected() {
        let hosts = [1, 2].map(|number| HostId(Uuid::from_u128(number)));
        for step in [
            ForwardStep::Distribute(WriteMode::Late(5, Epoch(6)), hosts.to_vec()),
            ForwardStep::Copy(hosts[0]),
            ForwardStep::Claim(WriteMode::Plain),
            ForwardStep::Claim(WriteMode::Checked),
        ] {
            let forward = Forward {
                ticket: 9,
                step,
                mutation: "rows".into(),
            };
            let head = Bytes::from(forward.head());
            assert!((0..head.len()).all(|end| Forward::decode(head.slice(..end)).is_none()));
            let request = PeerRequest::Forward(Box::new(forward));
            assert_eq!(
                request_from_proto(Some(request_to_proto(request.clone()))),
                Ok(request)
            );
        }
    }
}
