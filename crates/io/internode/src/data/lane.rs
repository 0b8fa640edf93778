//! The asking side of a data connection: what queues for it, and who waits for an answer.

use super::UNSENT_BYTES_MAX;
use super::frame;
use super::opening;
use crate::error::CallError;
use crate::message::Answered;
use crate::message::Destination;
use crate::message::PeerRequest;
use crate::message::Standing;
use crate::peers::Outages;
use crate::peers::PeersConfig;
use crate::peers::Unopened;
use crate::peers::Wanted;
use crate::peers::locked;
use bytes::BytesMut;
use quorate_tls::Connection;
use quorate_tls::Sending;
use quorate_tls::connect;
use quorate_tls::send;
use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::Mutex;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::sync::Notify;
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio::time::MissedTickBehavior;

/// How often calls are looked for whose time is up, as long as there are any.
const SWEEP_INTERVAL: Duration = Duration::from_millis(100);
/// How long a peer may take to admit this node.
const OPENED_WITHIN: Duration = Duration::from_secs(5);

/// Who hears of the end of a call, once, whatever becomes of it (**ND1**).
pub(crate) enum Reply {
    Waits(oneshot::Sender<Result<Answered, CallError>>),
    Told(Option<Wanted>, Told),
}

type Tell = Box<dyn FnOnce(Result<Answered, CallError>) + Send>;

/// `None` once it was told.
pub(crate) struct Told(Option<Tell>);

impl Reply {
    pub(crate) fn told(
        wanted: Option<Wanted>,
        tell: impl FnOnce(Result<Answered, CallError>) + Send + 'static,
    ) -> Self {
        Self::Told(wanted, Told(Some(Box::new(tell))))
    }

    fn is_wanted(&self) -> bool {
        match self {
            Self::Waits(answer) => !answer.is_closed(),
            Self::Told(wanted, _) => {
                let mut wanted = wanted.iter();
                wanted.all(|wanted| wanted.strong_count() > 0)
            }
        }
    }

    /// Nothing may be locked that a further call needs.
    fn tell(self, outcome: Result<Answered, CallError>) {
        match self {
            // Whoever waited may have given up already.
            Self::Waits(answer) => drop(answer.send(outcome)),
            Self::Told(_, mut told) => {
                if let Some(tell) = told.0.take() {
                    tell(outcome);
                }
            }
        }
    }
}

impl Drop for Told {
    fn drop(&mut self) {
        if let Some(tell) = self.0.take() {
            tell(Err(CallError::Broken));
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reply")
    }
}

/// The way to one peer, for as long as its connection lives. A clone is another handle to the same.
#[derive(Debug, Clone)]
pub(crate) struct Lane(Arc<Inner>);

#[derive(Debug)]
struct Inner {
    to: Destination,
    queue: Mutex<Queue>,
    /// Something was queued.
    filled: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    calls: VecDeque<Call>,
    bytes: usize,
    /// The connection has ended, or was never made.
    is_closed: bool,
}

#[derive(Debug)]
struct Call {
    standing: Standing,
    request: PeerRequest,
    ends: Instant,
    reply: Reply,
}

impl Call {
    /// Whether anybody still waits for it.
    fn is_wanted(&self, now: Instant) -> bool {
        self.ends > now && self.reply.is_wanted()
    }
}

impl Lane {
    /// A lane with its task.
    pub(crate) fn open(config: &PeersConfig, to: &Destination, outages: &Arc<Outages>) -> Self {
        let lane = Self(Arc::new(Inner {
            to: to.clone(),
            queue: Mutex::default(),
            filled: Notify::new(),
        }));
        tokio::spawn(run(lane.clone(), config.clone(), Arc::clone(outages)));
        lane
    }

    /// Whether it leads there, and has not ended.
    pub(crate) fn leads_to(&self, to: &Destination) -> bool {
        self.0.to == *to && !locked(&self.0.queue).is_closed
    }

    /// Queues a call, whose end `reply` hears of (**ND1**).
    pub(crate) fn call(
        &self,
        config: &PeersConfig,
        standing: Standing,
        timeout: Duration,
        request: PeerRequest,
        reply: Reply,
    ) {
        let bytes = frame::payload_bytes(&request);
        let call = Call {
            standing,
            request,
            ends: Instant::now() + timeout,
            reply,
        };
        let mut queue = locked(&self.0.queue);
        let is_full = queue.calls.len() >= config.queue_count_max
            || (queue.bytes > 0 && queue.bytes + bytes > config.lane_bytes_max());
        let refused = if queue.is_closed {
            Some(CallError::Broken)
        } else {
            is_full.then_some(CallError::Overloaded)
        };
        if let Some(refused) = refused {
            drop(queue);
            return call.reply.tell(Err(refused));
        }
        queue.bytes += bytes;
        queue.calls.push_back(call);
        let is_first = queue.calls.len() == 1;
        drop(queue);
        if is_first {
            self.0.filled.notify_one();
        }
    }

    /// Takes what is queued, as far as there is room for its frames. Whether more may come.
    fn take(&self, waiting: &mut Waiting, ready: &mut BytesMut) -> bool {
        let now = Instant::now();
        let mut late = Vec::new();
        let mut queue = locked(&self.0.queue);
        while ready.len() < UNSENT_BYTES_MAX
            && let Some(call) = queue.calls.pop_front()
        {
            queue.bytes -= frame::payload_bytes(&call.request);
            if !call.is_wanted(now) {
                late.push(call.reply);
                continue;
            }
            let id = waiting.add(call.ends, call.reply);
            frame::put_request(id, call.standing, call.ends - now, &call.request, ready);
        }
        if !queue.calls.is_empty() {
            self.0.filled.notify_one();
        }
        let may_come = !queue.is_closed || !queue.calls.is_empty();
        drop(queue);
        tell_late(late);
        may_come
    }

    /// Ends queued calls whose time is up.
    fn sweep(&self) {
        let now = Instant::now();
        let mut late = Vec::new();
        let mut queue = locked(&self.0.queue);
        if queue.calls.iter().all(|call| call.is_wanted(now)) {
            return;
        }
        for call in std::mem::take(&mut queue.calls) {
            if call.is_wanted(now) {
                queue.calls.push_back(call);
            } else {
                queue.bytes -= frame::payload_bytes(&call.request);
                late.push(call.reply);
            }
        }
        drop(queue);
        tell_late(late);
    }

    /// Another lane takes its place: it ends when nobody waits for it.
    pub(crate) fn retire(&self) {
        locked(&self.0.queue).is_closed = true;
        self.0.filled.notify_one();
    }

    /// Takes no more, and tells those that wait.
    fn close(&self, why: CallError) {
        let mut queue = locked(&self.0.queue);
        queue.is_closed = true;
        queue.bytes = 0;
        let calls = std::mem::take(&mut queue.calls);
        drop(queue);
        for call in calls {
            call.reply.tell(Err(why));
        }
    }
}

/// Whoever asked acts as if the peer had not answered.
fn tell_late(replies: Vec<Reply>) {
    for reply in replies {
        reply.tell(Err(CallError::TimedOut));
    }
}

/// Calls that were sent, by their ids, which are given in order.
#[derive(Debug, Default)]
struct Waiting {
    /// The id of the first.
    first: u64,
    calls: VecDeque<Option<(Instant, Reply)>>,
}

impl Waiting {
    fn add(&mut self, ends: Instant, reply: Reply) -> u64 {
        self.calls.push_back(Some((ends, reply)));
        self.first + self.calls.len() as u64 - 1
    }

    fn take(&mut self, id: u64) -> Option<Reply> {
        let place = usize::try_from(id.checked_sub(self.first)?).ok()?;
        let (_, reply) = self.calls.get_mut(place)?.take()?;
        self.forget_answered();
        Some(reply)
    }

    fn sweep(&mut self) {
        let now = Instant::now();
        for call in &mut self.calls {
            if let Some((_, reply)) = call.take_if(|(ends, _)| *ends <= now) {
                reply.tell(Err(CallError::TimedOut));
            }
        }
        self.forget_answered();
    }

    fn forget_answered(&mut self) {
        while self.calls.pop_front_if(|call| call.is_none()).is_some() {
            self.first += 1;
        }
    }
}

/// Serves a lane until its connection breaks.
async fn run(lane: Lane, config: PeersConfig, outages: Arc<Outages>) {
    let _closing = Closing(lane.clone());
    let address = lane.0.to.address.clone();
    let mut opening = Box::pin(open(&config, &lane.0.to));
    let opened = loop {
        tokio::select! {
            opened = &mut opening => break opened,
            () = tokio::time::sleep(SWEEP_INTERVAL) => lane.sweep(),
        }
    };
    drop(opening);
    let connection = match opened {
        Ok(connection) => connection,
        Err(error) => {
            outages.note(&address, &error);
            return lane.close(CallError::Unreachable);
        }
    };
    outages.end(&address);
    match exchange(&lane, connection).await {
        Ok(Ended::ByPeer) => outages.doubt(&address, false),
        Ok(Ended::Retired) => {}
        // TLS was not ended in order, as when the peer's process ends.
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
            outages.doubt(&address, false);
        }
        Err(error) => outages.note(&address, &error.into()),
    }
}

/// Whoever still waits hears that the lane broke, however its task ends: the senders of those that were sent are dropped,
/// the others are told.
struct Closing(Lane);

impl Drop for Closing {
    fn drop(&mut self) {
        self.0.close(CallError::Broken);
    }
}

async fn open(config: &PeersConfig, to: &Destination) -> Result<Connection, Unopened> {
    let address = (to.address.host.as_str(), to.address.port);
    let identity = config.identity.as_ref();
    let mut connection = connect(address, identity, config.connect_timeout).await?;
    let introduction = config.introduction(to);
    let introducing = opening::introduce(&mut connection, config, &introduction);
    let introduced = tokio::time::timeout(OPENED_WITHIN, introducing).await;
    introduced.unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut).into()))?;
    Ok(connection)
}

enum Ended {
    ByPeer,
    Retired,
}

async fn exchange(lane: &Lane, connection: Connection) -> io::Result<Ended> {
    let (mut reader, mut writer) = tokio::io::split(connection);
    let (mut received, mut ready) = (frame::room(), BytesMut::new());
    let mut waiting = Waiting::default();
    let mut sweeps = tokio::time::interval(SWEEP_INTERVAL);
    sweeps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut sending, mut may_come) = (Sending::default(), true);
    loop {
        let owes = sending.owes(&ready);
        let has_calls = owes || !waiting.calls.is_empty();
        if !has_calls && !may_come {
            return Ok(Ended::Retired);
        }
        tokio::select! {
            biased;
            // First, or a busy lane would never come to it.
            _ = sweeps.tick(), if has_calls => {
                lane.sweep();
                waiting.sweep();
            }
            () = lane.0.filled.notified(), if ready.len() < UNSENT_BYTES_MAX => {
                may_come = lane.take(&mut waiting, &mut ready);
            }
            sent = send(&mut writer, &mut ready, &mut sending), if owes => {
                if sent? == 0 {
                    return Ok(Ended::ByPeer);
                }
            }
            read = reader.read_buf(&mut received) => {
                if read? == 0 {
                    return Ok(Ended::ByPeer);
                }
                while let Some(frame) = frame::take(&mut received, frame::REPLY_BYTES_MAX).map_err(io::Error::other)? {
                    let (id, answered) = frame::read_reply(frame).map_err(io::Error::other)?;
                    if let Some(reply) = waiting.take(id) {
                        reply.tell(Ok(answered));
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reply() -> (Reply, oneshot::Receiver<Result<Answered, CallError>>) {
        let (tell, told) = oneshot::channel();
        (Reply::Waits(tell), told)
    }

    #[test]
    fn calls_are_found_by_their_ids_in_any_order_and_end_in_time() {
        let mut waiting = Waiting::default();
        let (now, later) = (Instant::now(), Instant::now() + Duration::from_hours(1));
        let mut told = Vec::new();
        for number in 0..5 {
            let (reply, answer) = reply();
            let ends = if number == 3 { now } else { later };
            assert_eq!(waiting.add(ends, reply), number);
            told.push(answer);
        }
        assert!(waiting.take(1).is_some() && waiting.take(1).is_none());
        assert!(waiting.take(5).is_none());
        assert_eq!(waiting.calls.len(), 5, "the first still waits");
        waiting.sweep();
        assert_eq!(told[3].try_recv(), Ok(Err(CallError::TimedOut)));
        assert!(waiting.take(0).is_some());
        assert_eq!((waiting.first, waiting.calls.len()), (2, 3));
        assert!(waiting.take(2).is_some() && waiting.take(4).is_some());
        assert_eq!((waiting.first, waiting.calls.len()), (5, 0));
        assert!(waiting.take(0).is_none());
        assert_eq!(waiting.add(later, reply().0), 5);
    }
}
