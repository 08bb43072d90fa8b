//! Sockets: accepting, reading frames, answering in order.

pub(crate) mod answer;
pub(crate) mod buffers;
pub(crate) mod charge;
mod cold;
pub(crate) mod connection;
pub(crate) mod departure;
pub(crate) mod descriptors;
pub(crate) mod dispatch;
mod end;
pub(crate) mod forward;
pub(crate) mod input;
pub(crate) mod key_sets;
pub(crate) mod listener;
pub(crate) mod output;
pub(crate) mod pace;
pub(crate) mod piece;
mod pipeline;
pub(crate) mod rights;
pub(crate) mod stream;
pub(crate) mod tls;
