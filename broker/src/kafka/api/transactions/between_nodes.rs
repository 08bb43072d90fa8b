//! What other nodes ask about transactions: Kafka's own requests, over the connections between nodes.

use std::rc::Rc;

use bytes::Bytes;
use thalweg_wire::Message;
use thalweg_wire::messages::{AddPartitionsToTxnRequest, WriteTxnMarkersRequest};

use super::{add_partitions_to_txn, write_txn_markers};
use crate::coordinators::elsewhere::{JOIN, JOIN_VERSION, MARK, MARK_VERSION, encode};
use crate::kafka::KafkaApi;

/// Answers what the other nodes ask.
pub(crate) fn listen(kafka: &Rc<KafkaApi>) {
    let weak = Rc::downgrade(kafka);
    kafka.peers.on_ask(JOIN, move |caller, bytes| {
        let kafka = weak.upgrade().filter(|_| caller.is_member);
        async move {
            let request = AddPartitionsToTxnRequest::from_bytes(&bytes, JOIN_VERSION);
            let (Some(kafka), Ok(request)) = (kafka, request) else {
                return Bytes::new();
            };
            let answer = add_partitions_to_txn::perform(request, &kafka, JOIN_VERSION).await;
            encode(&answer, JOIN_VERSION).unwrap_or_default()
        }
    });
    let weak = Rc::downgrade(kafka);
    kafka.peers.on_ask(MARK, move |caller, bytes| {
        let kafka = weak.upgrade().filter(|_| caller.is_member);
        async move {
            let request = WriteTxnMarkersRequest::from_bytes(&bytes, MARK_VERSION);
            let (Some(kafka), Ok(request)) = (kafka, request) else {
                return Bytes::new();
            };
            let answer = write_txn_markers::perform_here(&request, &kafka).await;
            encode(&answer, MARK_VERSION).unwrap_or_default()
        }
    });
}
