//! Tests of peer connections over loopback.

use std::cell::RefCell;
use std::future::Future;
use std::io;
use std::task::{Context, Poll};

use thalweg_cluster::peer::{FrameContent, Hello, Incoming, MAGIC, Purpose};
use thalweg_model::{PartitionIndex, Uuid};
use thalweg_replica::FilePart;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};

use super::frame::Frames;
use super::stream::{ByteStream, Side};
use super::*;
use crate::task::spawn_local;

const ECHO: Subject = Subject(7);
const NOTICE: Subject = Subject(8);
const UNKNOWN: Subject = Subject(9);
const TIMEOUT: Duration = Duration::from_secs(20);

fn cluster(founding: u8) -> ClusterName {
    ClusterName {
        id: "5L6g3nShT-eMCtK--X86sw".to_owned(),
        founding: Uuid::from_bytes([founding; 16]),
    }
}

/// A listening node, with the messages and events that it has received.
struct Node {
    peers: Rc<Peers>,
    address: String,
    notifications: Rc<RefCell<Vec<(i32, Bytes)>>>,
    events: Rc<RefCell<Vec<(i32, LinkEvent)>>>,
}

async fn node(id: i32, incarnation: u8, cluster: Option<ClusterName>) -> Node {
    node_over(id, incarnation, cluster, Transport::plain()).await
}

async fn node_over(
    id: i32,
    incarnation: u8,
    cluster: Option<ClusterName>,
    transport: Transport,
) -> Node {
    let identity = Identity {
        cluster,
        node: BrokerId(id),
        incarnation: Uuid::from_bytes([incarnation; 16]),
        directory: Uuid::from_bytes([u8::try_from(id).unwrap(); 16]),
    };

    let peers = Rc::new(Peers::new(identity, 8 << 20, transport));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let (notifications, events) = (
        Rc::<RefCell<Vec<_>>>::default(),
        Rc::<RefCell<Vec<_>>>::default(),
    );

    let received = Rc::clone(&notifications);
    peers.on_notification(NOTICE, move |caller, payload| {
        received
            .borrow_mut()
            .push((caller.identity.node.0, payload));
    });
    let seen = Rc::clone(&events);
    peers.on_link(move |node, event| seen.borrow_mut().push((node.0, event)));
    peers.on_request(ECHO, |caller, payload| async move {
        let prefix = format!("{} {}: ", caller.identity.node, caller.is_member);
        [prefix.as_bytes(), &payload].concat().into()
    });

    spawn_local(Rc::clone(&peers).accept(listener));
    Node {
        peers,
        address,
        notifications,
        events,
    }
}

impl Node {
    fn discover(&self, other: &Self) {
        let id = other.peers.identity().node;
        self.peers
            .discover(id, std::slice::from_ref(&other.address));
    }

    async fn request(
        &self,
        to: i32,
        subject: Subject,
        payload: Bytes,
    ) -> Result<Bytes, RequestError> {
        self.peers
            .request(BrokerId(to), subject, payload, TIMEOUT)
            .await
    }
}

async fn wait_until(description: &str, condition: impl Fn() -> bool) {
    let waited = timeout(TIMEOUT, async {
        while !condition() {
            sleep(Duration::from_millis(1)).await;
        }
    });
    assert!(waited.await.is_ok(), "{description}");
}

fn run(test: impl Future<Output = ()>) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, test);
}

#[test]
fn peers_exchange_notifications_and_requests() {
    run(async {
        let one = node(1, 1, Some(cluster(1))).await;
        let two = node(2, 2, Some(cluster(1))).await;
        assert_eq!(
            one.request(2, ECHO, Bytes::new()).await,
            Err(RequestError::NotSent)
        );
        one.discover(&two);
        wait_until("the link is up", || one.peers.is_up(BrokerId(2))).await;
        let result = one.request(2, ECHO, Bytes::from_static(b"hello")).await;
        assert_eq!(result.unwrap(), "1 true: hello");
        // A large one takes the other connection.
        let large = Bytes::from(vec![b'x'; 3 << 20]);
        assert_eq!(
            one.request(2, ECHO, large.clone()).await.unwrap().len(),
            8 + large.len()
        );
        let unknown = one.request(2, UNKNOWN, Bytes::new()).await;
        assert_eq!(unknown, Err(RequestError::NotHandled));
        for number in 0..100_u8 {
            assert!(one.peers.notify(BrokerId(2), NOTICE, vec![number].into()));
        }
        wait_until("all notifications arrive", || {
            two.notifications.borrow().len() == 100
        })
        .await;
        let in_order = (0..100_u8).map(|number| (1, Bytes::from(vec![number])));
        assert!(two.notifications.borrow().iter().cloned().eq(in_order));
    });
}

#[test]
fn replica_messages_are_delivered_and_a_full_queue_refuses_them() {
    run(async {
        let one = node(1, 1, Some(cluster(1))).await;
        let two = node(2, 2, Some(cluster(1))).await;
        let delivered = Rc::<RefCell<Vec<_>>>::default();
        let received = Rc::clone(&delivered);
        two.peers.on_replica(move |from, partition, message| {
            received.borrow_mut().push((from, partition, message));
        });
        one.discover(&two);
        wait_until("the link is up", || one.peers.is_up(BrokerId(2))).await;
        let partition = TopicPartition {
            topic: Uuid::from_bytes([3; 16]),
            partition: PartitionIndex(4),
        };
        let message = part(Bytes::from(vec![5; 1 << 20]));
        let mut sent = 0;
        while one.peers.send(BrokerId(2), partition, &message) {
            sent += 1;
        }
        assert_eq!(sent, crate::limits::PEER_BULK_BYTES_MAX >> 20);
        wait_until("all queued messages arrive", || {
            delivered.borrow().len() == sent
        })
        .await;
        assert_eq!(delivered.borrow()[0], (BrokerId(1), partition, message));
    });
}

fn part(bytes: Bytes) -> PeerMessage {
    use thalweg_log::incoming::FilePosition;
    use thalweg_log::{FileKind, SegmentState};
    use thalweg_model::{LogIndex, Offset, ReplicaId, Timestamp};
    let segment = SegmentState {
        base: Offset::new(0),
        bytes: 500,
        next_offset: Offset::new(45),
        first_index: LogIndex(5),
        entries: 5,
        offsets: 0,
        times: 0,
        aborted: 0,
        max_timestamp: Timestamp(7),
        max_timestamp_at: Offset::new(44),
        first_timestamp: Timestamp(7),
        indexed_timestamp: Timestamp::NONE,
        created: Timestamp(7),
        has_snapshot: false,
        compacted: None,
    };
    let place = FilePosition {
        segment,
        kind: FileKind::Log,
        position: 0,
    };
    PeerMessage::FilePart(FilePart {
        from: ReplicaId(1),
        to: ReplicaId(2),
        place,
        total: 500,
        bytes,
    })
}

#[test]
fn a_node_that_has_not_joined_may_only_send_requests() {
    run(async {
        let member = node(1, 1, Some(cluster(1))).await;
        let guest = node(2, 2, None).await;
        let request = Bytes::from_static(b"who are you?");
        let result = guest
            .peers
            .request_at(&member.address, ECHO, request, TIMEOUT)
            .await;
        let (identity, response) = result.unwrap();
        assert_eq!(identity, member.peers.identity());
        assert_eq!(response, "2 false: who are you?");
        guest.discover(&member);
        let reason = || guest.peers.last_error(BrokerId(1)).unwrap_or_default();
        wait_until("it is refused", || reason().contains("has not joined")).await;
        // Its links connect as soon as it has joined.
        guest.peers.set_cluster(cluster(1));
        wait_until("the link is up", || guest.peers.is_up(BrokerId(1))).await;
    });
}

#[test]
fn foreign_cluster_and_duplicate_node_id_are_refused_with_reason() {
    run(async {
        let one = node(1, 1, Some(cluster(1))).await;
        let stranger = node(2, 2, Some(cluster(9))).await;
        stranger.discover(&one);
        let reason = || stranger.peers.last_error(BrokerId(1)).unwrap_or_default();
        wait_until("it is refused", || reason().contains("belongs to cluster")).await;
        let twin = node(1, 3, Some(cluster(1))).await;
        let result = twin
            .peers
            .request_at(&one.address, ECHO, Bytes::new(), TIMEOUT)
            .await;
        let Err(RequestError::Refused(reason)) = result else {
            panic!("{result:?}");
        };
        assert!(
            reason.contains("two running nodes have node.id 1"),
            "{reason}"
        );
        // Of two processes that claim to be node 2, the first one stays.
        let (first, second) = (
            node(2, 4, Some(cluster(1))).await,
            node(2, 5, Some(cluster(1))).await,
        );
        first.discover(&one);
        wait_until("the link is up", || first.peers.is_up(BrokerId(1))).await;
        second.discover(&one);
        let reason = || second.peers.last_error(BrokerId(1)).unwrap_or_default();
        wait_until("it is refused", || reason().contains("have node.id 2")).await;
        assert_eq!(*first.events.borrow(), [(1, LinkEvent::Up)]);
        // The process at the node's address has priority.
        one.discover(&second);
        wait_until("it is accepted", || second.peers.is_up(BrokerId(1))).await;
        wait_until("the other is cut off", || !first.peers.is_up(BrokerId(1))).await;
    });
}

/// Changes the bytes on the wire, as TLS would.
struct Scrambled(Box<dyn ByteStream>);

impl AsyncRead for Scrambled {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.0).poll_read(cx, buffer);
        for byte in &mut buffer.filled_mut()[before..] {
            *byte ^= 0x5a;
        }
        read
    }
}

impl AsyncWrite for Scrambled {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let scrambled: Vec<_> = bytes.iter().map(|byte| byte ^ 0x5a).collect();
        Pin::new(&mut self.0).poll_write(cx, &scrambled)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

#[test]
fn peers_communicate_through_a_wrapping_transport() {
    run(async {
        let sides = Rc::<RefCell<Vec<_>>>::default();
        let seen = Rc::clone(&sides);
        let transport = Transport::new(move |side, address, stream| {
            seen.borrow_mut().push((side, address.to_owned()));
            Box::pin(async { Ok((Box::new(Scrambled(stream)) as Box<dyn ByteStream>, None)) })
        });
        let one = node_over(1, 1, Some(cluster(1)), transport.clone()).await;
        let two = node_over(2, 2, Some(cluster(1)), transport).await;
        one.discover(&two);
        wait_until("the link is up", || one.peers.is_up(BrokerId(2))).await;
        let large = Bytes::from(vec![b'x'; 3 << 20]);
        let response = one.request(2, ECHO, large.clone()).await.unwrap();
        assert_eq!(response[..8], b"1 true: "[..]);
        assert_eq!(response[8..], large);
        let dialled = (Side::Dials, two.address.clone());
        assert!(
            sides.borrow().contains(&dialled),
            "a certificate has to name it"
        );
        // A node without the same transport cannot connect.
        let plain = node(3, 3, Some(cluster(1))).await;
        let result = plain
            .peers
            .request_at(&two.address, ECHO, Bytes::new(), TIMEOUT);
        assert!(result.await.is_err());
    });
}

/// A process has one connection of each kind, however many it makes.
#[test]
fn a_new_connection_replaces_the_previous_one() {
    run(async {
        let one = node(1, 1, Some(cluster(1))).await;
        let identity = Identity {
            node: BrokerId(2),
            incarnation: Uuid::from_bytes([2; 16]),
            ..one.peers.identity()
        };
        let greeting = Hello::new(identity, Purpose::Lane(ConnectionClass::Bulk)).encode("");
        let mut before: Option<TcpStream> = None;
        for _ in 0..3 {
            let mut stream = TcpStream::connect(&one.address).await.unwrap();
            stream.write_all(&greeting).await.unwrap();
            let mut response = [0; 10];
            stream.read_exact(&mut response).await.unwrap();
            assert_eq!(&response[..8], MAGIC);
            if let Some(mut before) = before.replace(stream) {
                let ended = timeout(TIMEOUT, before.read_to_end(&mut Vec::new())).await;
                assert!(ended.is_ok(), "the previous connection is still open");
            }
        }
    });
}

#[test]
fn a_peer_that_comes_back_is_dialled_at_once() {
    run(async {
        let one = node(1, 1, Some(cluster(1))).await;
        let two = node(2, 2, Some(cluster(1))).await;
        one.peers.discover(BrokerId(2), &["127.0.0.1:1".to_owned()]);
        let reason = || one.peers.last_error(BrokerId(2));
        wait_until("the connection fails", || reason().is_some()).await;
        // Addresses may change.
        one.discover(&two);
        wait_until("the link is up", || one.peers.is_up(BrokerId(2))).await;
        one.peers.remove(BrokerId(2));
        assert!(!one.peers.is_up(BrokerId(2)));
    });
}

#[test]
fn the_exit_of_a_peer_fails_the_requests_in_flight() {
    let (listens, address) = std::sync::mpsc::channel();
    let (end, ended) = tokio::sync::oneshot::channel::<()>();
    let other = std::thread::spawn(move || {
        run(async move {
            let two = node(2, 2, Some(cluster(1))).await;
            two.peers.on_request(NOTICE, |_, _| std::future::pending());
            listens.send(two.address.clone()).unwrap();
            ended.await.unwrap();
        });
    });

    run(async move {
        let one = node(1, 1, Some(cluster(1))).await;
        one.peers.discover(BrokerId(2), &[address.recv().unwrap()]);
        wait_until("the link is up", || one.peers.is_up(BrokerId(2))).await;
        let result = one.request(2, NOTICE, Bytes::new());
        let (result, ()) = tokio::join!(result, async {
            sleep(Duration::from_millis(50)).await;
            end.send(()).unwrap();
        });
        assert_eq!(result, Err(RequestError::Lost));
        assert_eq!(
            *one.events.borrow(),
            [(2, LinkEvent::Up), (2, LinkEvent::Down)]
        );
        assert!(!one.peers.notify(BrokerId(2), NOTICE, Bytes::new()));
    });
    other.join().unwrap();
}

const TOO_OLD: &str = "node 3 runs a release before 0.6.0";

/// The hello of node 3 in the releases 0.5.0 and 0.6.0, for its bulk connection in the cluster
/// `clust`.
fn hello_of_version_1(incarnation: u8) -> Vec<u8> {
    let parts: [&[u8]; 7] = [
        b"THALWEG\n\x00\x45\x08\x01\x10\x01\x18\x03\x22\x10",
        &[incarnation; 16],
        b"\x2a\x10",
        &[6; 16],
        b"\x32\x05clust\x3a\x10",
        &[4; 16],
        b"\x40\x01",
    ];
    parts.concat()
}

async fn member_of_clust(id: i32, incarnation: u8) -> Node {
    let id_of_cluster = "clust".to_owned();
    let name = ClusterName {
        id: id_of_cluster,
        ..cluster(4)
    };
    node(id, incarnation, Some(name)).await
}

/// A process of node 3 that responds as an earlier release does.
struct EarlierRelease {
    incarnation: u8,
    address: String,
    /// The subjects of the requests that it has received.
    requests: Rc<RefCell<BTreeSet<Subject>>>,
}

impl EarlierRelease {
    /// `last_subject` is 73 for release 0.5.0, and 74 for 0.6.0.
    async fn start(incarnation: u8, last_subject: u16) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let process = Self {
            incarnation,
            address: listener.local_addr().unwrap().to_string(),
            requests: Rc::default(),
        };
        let requests = Rc::clone(&process.requests);
        spawn_local(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let requests = Rc::clone(&requests);
                spawn_local(async move {
                    hello::receive(&mut stream).await.unwrap();
                    let greeting = hello_of_version_1(incarnation);
                    stream.write_all(&greeting).await.unwrap();
                    let (reader, mut writer) = stream.into_split();
                    let mut frames = Frames::new(reader, 1 << 20);
                    while let Ok(Incoming::Other(frame)) = frames.next().await
                        && let Ok(FrameContent::Ask(subject, id, _)) = frame.read()
                    {
                        requests.borrow_mut().insert(subject);
                        let response = (subject.0 <= last_subject).then(Bytes::new);
                        let response = Outgoing::response(id, response).pieces.concat();
                        writer.write_all(&response).await.unwrap();
                    }
                });
            }
        });
        process
    }

    fn make_known_to(&self, node: &Node) {
        let addresses = std::slice::from_ref(&self.address);
        node.peers.discover(BrokerId(3), addresses);
    }

    /// Connects, and returns the connection or the reason for the refusal.
    async fn dial(&self, node: &Node) -> Result<TcpStream, String> {
        let mut stream = TcpStream::connect(&node.address).await.unwrap();
        let greeting = hello_of_version_1(self.incarnation);
        stream.write_all(&greeting).await.unwrap();
        let response = hello::receive(&mut stream).await;
        response.map(|_| stream).map_err(|error| error.to_string())
    }
}

#[test]
fn release_0_5_0_is_refused_in_both_directions_until_it_is_upgraded() {
    run(async {
        let one = member_of_clust(1, 1).await;
        let old = EarlierRelease::start(5, 73).await;
        old.make_known_to(&one);
        let refusal = old.dial(&one).await.unwrap_err();
        assert!(refusal.starts_with(TOO_OLD), "{refusal}");
        assert!(refusal.contains("upgrade all nodes to 0.6.0 first, or stop all nodes"));
        let reason = || one.peers.last_error(BrokerId(3)).unwrap_or_default();
        wait_until("it is refused", || reason().contains(TOO_OLD)).await;
        let request = (one.peers).request_at(&old.address, ECHO, Bytes::new(), TIMEOUT);
        assert!(request.await.unwrap_err().to_string().contains(TOO_OLD));
        assert!(one.peers.is_too_old(BrokerId(3)));
        assert_eq!(*one.events.borrow(), []);
        assert_eq!(*old.requests.borrow(), [subjects::LEADERSHIPS_OF].into());

        let previous = EarlierRelease::start(6, 74).await;
        previous.make_known_to(&one);
        previous.dial(&one).await.unwrap();
        wait_until("the link is up", || one.peers.is_up(BrokerId(3))).await;
        assert!(!one.peers.is_too_old(BrokerId(3)));
        assert_eq!(one.request(3, ECHO, Bytes::new()).await, Ok(Bytes::new()));
    });
}

#[test]
fn release_0_5_0_at_an_unknown_address_is_cut_off_once_it_is_reached() {
    run(async {
        let one = member_of_clust(1, 1).await;
        let old = EarlierRelease::start(5, 73).await;
        let mut accepted = old.dial(&one).await.unwrap();
        old.make_known_to(&one);
        let ended = timeout(TIMEOUT, accepted.read_to_end(&mut Vec::new())).await;
        assert!(ended.is_ok(), "the connection is still open");
        assert!(old.dial(&one).await.unwrap_err().starts_with(TOO_OLD));

        let current = member_of_clust(3, 7).await;
        one.discover(&current);
        current.discover(&one);
        wait_until("both links are up", || {
            one.peers.is_up(BrokerId(3)) && current.peers.is_up(BrokerId(1))
        })
        .await;
    });
}
