//! The numbers of all requests and notifications between nodes.
//!
//! A number is never changed or reused, because nodes of different releases communicate.

use super::Subject;

/// Declares the constants, and lists them so that the test cannot miss one.
macro_rules! subjects {
    ($($(#[$doc:meta])* $name:ident = $number:literal;)*) => {
        $($(#[$doc])* pub(crate) const $name: Subject = Subject($number);)*

        #[cfg(test)]
        const ALL: &[Subject] = &[$($name),*];
    };
}

subjects! {
    /// The heartbeat between the shards of two nodes.
    HEARTBEAT = 1;
    /// A request to the controller. The request is a `Question` and the response an `Answer`.
    CONTROLLER = 2;
    /// A notification with partitions that the sender leads: `Leads`.
    LEADERSHIP_UPDATE = 3;
    /// An empty notification that makes the receiver announce all partitions that it leads.
    LEADERSHIP_REQUEST = 4;
    /// Exchanges discovery settings. Both the request and the response are a `Seeking`.
    DISCOVERY = 5;
    /// Makes the receiver transfer the listed partitions to their preferred leaders: `Leads`.
    TRANSFER_LEADERSHIP = 6;
    /// A notification with the sender's wall-clock time: `Clock`.
    CLOCK = 10;
    /// A liveness probe with an empty response.
    PING = 11;
    /// Requests that a node make the effects of the log up to an offset durable. The response is
    /// its snapshot format.
    CONFIRM_SNAPSHOT = 12;
    /// Requests the log ends of a node's replicas: `Partitions`, and `LogEnds`.
    LOG_ENDS = 13;
    /// The leader epochs that have ended on the sender: `Leads`.
    RESIGNED = 14;
    /// A notification with the `Status` of the sender's rollback guard.
    GUARD_STATUS = 15;
    /// Requests a node's `Problems`.
    PROBLEMS = 16;
    /// Fetches stored entries: a `CopiesRequest` and a `CopiesResponse`.
    COPIES = 17;
    /// Requests that a node verify its whole replica of the first of `Partitions`. The request is
    /// repeated until the response is `INTACT`.
    VERIFY_REPLICA = 18;
    /// Requests the sizes of a node's replicas and its disk space: `UsageRequest` and `Usage`.
    USAGE = 19;
    /// Carries AddPartitionsToTxn, which adds partitions to a transaction or verifies them.
    ADD_PARTITIONS_TO_TXN = 20;
    /// Carries WriteTxnMarkers.
    WRITE_TXN_MARKERS = 21;
    /// Makes a node stop waiting for others: a `GiveUpRequest` and a `GiveUpResponse`.
    GIVE_UP = 23;
    /// Carries a `StateRequest` and its `StateResponse`.
    SHARE_STATE = 24;
    /// The inter-node subject for a Kafka request that is forwarded to the leader of a partition or
    /// group, such as for a Fluvio client.
    KAFKA_REQUEST = 30;
    /// Requests a node's data listener as `HOST:PORT`. An empty host means that of its Kafka
    /// listener.
    FLUVIO_ADDRESS = 31;
    /// Appends a batch on the leader: an `AppendRequest` and an `AppendResponse`.
    APPEND = 40;
    /// Fetches a module from the leader of `__smartmodules`. The request is an offset and a hash,
    /// and the response is the module or empty.
    MODULE = 41;
    /// Reads the transform state topic: a `ReadRequest` and a `ReadResponse`.
    TRANSFORM_STATE = 42;
    /// Has a broker try a step on a topic's schema. The request is a JSON array of the topic, the
    /// step and its parameters, and the response is the reason for a refusal or empty.
    STEP_TRIAL = 43;
    /// Requests a node's bucket. The response is `YES` and the location.
    BUCKET_LOCATION = 50;
    /// Checks whether a node is done with the deleted topic of this id. The response is `YES` or
    /// empty.
    TOPIC_RELEASED = 51;
    /// The request is a link's name, and the response a `NodeReport`.
    LINK_REPORT = 60;
    /// Requests what a node can salvage of `Partitions`. The response is `Reports`.
    REMAINS = 70;
    /// Fetches batches of those remains: a `LendRequest` and a `LendResponse`.
    LEND = 71;
    /// Requests the `ControllerAddress` that a node knows, with an `AddressRequest`.
    CONTROLLER_ADDRESS = 72;
    /// Reserves an id for a node that joins without one: a `NodeIdRequest` and a `NodeIdResponse`.
    NODE_ID = 73;
    /// The request is a node's id. If the responder reaches that node, the response is the byte 1
    /// and the node's `Leads`. Otherwise it is empty.
    LEADERSHIPS_OF = 74;
    /// An empty notification that the sender's shard thread is in a long step.
    BUSY = 90;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_numbers_are_unique_and_ascending() {
        for pair in ALL.windows(2) {
            assert!(pair[0] < pair[1], "{pair:?}");
        }
    }
}
