//! The half of a connection that stays on the shard thread, whichever thread has the socket.
//!
//! Both directions have a window. The socket stops reading at `READ_AHEAD_BYTES` of frames that the
//! port has not reported as taken, and the session stops at `RESPONSE_BYTES_HIGH` of responses that
//! the socket has not reported as sent. Each side reports at half of the window, so small requests
//! need no messages for that.

use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;

use thalweg_wire::frame::FrameError;

use super::charge::Charge;
use super::close_reason::CloseReason;
use super::connection::Connection;
use super::loops::{INLINE, Loops, News};
use super::messages::{Closing, Command, Decoder, Event, Frame, Payload, Terms};
use super::socket::Socket;
use super::stream::Stream;
use crate::limits::{
    READ_AHEAD_BYTES, REQUESTS_IN_FLIGHT_MAX, RESPONSE_BYTES_HIGH, UNCOUNTED_RESPONSE_BYTES,
};

/// Receives requests of the type `T`, and sends responses. Nothing leaves before [`Loops::flush`].
pub(crate) struct Port<T> {
    id: usize,
    loops: Rc<Loops<T>>,
    place: Place<T>,
    frames: VecDeque<Frame<T>>,
    /// Why no frame follows `frames`.
    end: Option<CloseReason>,
    is_silent: bool,
    /// The weight of the frames that the socket still counts as queued.
    taken: usize,
    /// The length of the responses that the socket may not have sent.
    unsent: usize,
    /// The terms that the socket has.
    terms: Terms,
    /// Finished responses that wait for earlier ones.
    queued: Charge,
}

/// Where the socket is.
enum Place<T> {
    /// In the loop of this index.
    Loop(usize),
    /// On its way to the network thread of this index. The commands wait for its arrival.
    Moving(usize, Charge, Vec<Command<T>>),
    Closed,
}

impl<T> Port<T> {
    /// Hands the socket to the shard thread's loop. `id` must not be in use.
    pub(crate) fn open(
        loops: &Rc<Loops<T>>,
        id: usize,
        stream: Stream,
        terms: Terms,
        decode: Decoder<T>,
    ) -> Self {
        let socket = Socket::new(Connection::new(&loops.network, stream), terms, decode);
        loops.push(INLINE, id, Command::Open(socket));
        Self {
            id,
            loops: Rc::clone(loops),
            place: Place::Loop(INLINE),
            frames: VecDeque::new(),
            end: None,
            is_silent: false,
            taken: 0,
            unsent: 0,
            terms,
            queued: loops.network.response_charge(),
        }
    }

    fn command(&mut self, command: Command<T>) {
        match &mut self.place {
            Place::Loop(index) => self.loops.push(*index, self.id, command),
            Place::Moving(.., commands) => commands.push(command),
            Place::Closed => {}
        }
    }

    pub(crate) fn on_news(&mut self, News(event): News<T>) {
        match event {
            Event::Frame(frame) => {
                self.is_silent = false;
                self.frames.push_back(frame);
            }
            Event::Sent(length) => self.unsent -= length,
            Event::Silent => self.is_silent = true,
            Event::InputEnded(end) => self.end = Some(end),
            Event::Left(socket) => self.finish_move(socket),
            Event::Closed(end) => (self.place, self.end) = (Place::Closed, Some(end)),
        }
    }

    /// Begins to move the socket to a network thread, if it is not on one and one is available.
    /// Returns whether it has.
    pub(crate) fn offload(&mut self) -> bool {
        let network = &self.loops.network;
        let choose = || {
            network
                .threads
                .choose_for_client(network.open_connections())
        };
        let Some(thread) = matches!(self.place, Place::Loop(INLINE))
            .then(choose)
            .flatten()
        else {
            return false;
        };
        let moving = Place::Moving(thread.index, thread.count_connection(), Vec::new());
        self.command(Command::Leave);
        self.place = moving;
        true
    }

    fn finish_move(&mut self, mut socket: Box<Socket<T>>) {
        let Place::Moving(thread, counted, commands) =
            std::mem::replace(&mut self.place, Place::Closed)
        else {
            unreachable!("a socket leaves its loop only on request");
        };
        let transfers = &self.loops.network.threads.all()[thread].transfers;
        socket.move_to(Arc::clone(transfers), counted);
        self.place = Place::Loop(INLINE + 1 + thread);
        self.command(Command::Open(socket));
        commands.into_iter().for_each(|it| self.command(it));
    }

    /// The request that [`Self::next_frame`] would return.
    pub(crate) fn peek(&self) -> Option<&T> {
        self.frames.front().map(|frame| &frame.request)
    }

    /// The limit can be lower than the socket's was, while a client authenticates again.
    pub(crate) fn next_frame(&mut self, limit: usize) -> Result<Option<Frame<T>>, CloseReason> {
        let Some(frame) = self.frames.pop_front() else {
            self.frames.shrink_to(REQUESTS_IN_FLIGHT_MAX);
            return Ok(None);
        };
        if frame.bytes > limit {
            let length = frame.bytes;
            return Err(FrameError::TooLarge { length, limit }.into());
        }
        self.taken += frame.weight();
        if self.taken >= READ_AHEAD_BYTES / 2 {
            let taken = std::mem::take(&mut self.taken);
            self.command(Command::Taken(taken));
        }
        Ok(Some(frame))
    }

    /// Whether all frames are taken, and no other will come.
    pub(crate) fn has_input_ended(&self) -> bool {
        self.frames.is_empty() && self.end.is_some()
    }

    /// Why the input has ended, or the socket was closed.
    pub(crate) fn take_end(&mut self) -> CloseReason {
        self.end.take().unwrap_or(CloseReason::Closed)
    }

    /// Whether the client has been silent for [`Terms::silence_max`]. It says so once.
    pub(crate) fn take_silence(&mut self) -> bool {
        std::mem::take(&mut self.is_silent)
    }

    pub(crate) fn is_closed(&self) -> bool {
        matches!(self.place, Place::Closed)
    }

    pub(crate) fn set_terms(&mut self, terms: Terms) {
        if std::mem::replace(&mut self.terms, terms) != terms {
            self.command(Command::Terms(terms));
        }
    }

    pub(crate) fn has_room_for_responses(&self) -> bool {
        self.queued.held() + self.unsent < RESPONSE_BYTES_HIGH
    }

    /// Counts a finished response that cannot be sent yet.
    pub(crate) fn reserve(&mut self, bytes: usize) {
        self.queued.set(self.queued.held() + bytes);
    }

    /// Undoes [`Self::reserve`].
    pub(crate) fn release(&mut self, bytes: usize) {
        self.queued.set(self.queued.held() - bytes);
    }

    /// Answers the oldest frame that has no response.
    pub(crate) fn respond(&mut self, payload: Payload) {
        let memory = payload.memory();
        let charge = (memory > UNCOUNTED_RESPONSE_BYTES).then(|| {
            let mut charge = self.loops.network.response_charge();
            charge.set(memory);
            charge
        });
        self.unsent += payload.length();
        let taken = std::mem::take(&mut self.taken);
        self.command(Command::Respond {
            payload,
            charge,
            taken,
        });
    }

    /// Drops the frames, and closes the socket. [`Self::is_closed`] says when that is done.
    pub(crate) fn close(&mut self, closing: Closing) {
        self.frames.clear();
        self.command(Command::Close(closing));
    }
}
