//! What clients watch: lists of objects that are encoded once for all of them, and what changed in them.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use thalweg_metadata::start::Address;
use thalweg_wire::Str;
use thalweg_wire::fluvio::admin::watched;
use thalweg_wire::fluvio::objects::{Kind, Object, SpuSpec, SpuStatus};
use thalweg_wire::fluvio::{Field, encode};
use tokio::sync::Notify;
use tokio::sync::futures::Notified;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};

use super::FluvioApi;
use super::neighbours::Neighbours;
use super::objects::{self, View};
use crate::kafka::rights::Rights;

/// Changes within this time are told together: a start or a lost node changes all partitions.
const CHANGES_TOGETHER: Duration = Duration::from_millis(20);

/// How long a client takes to note what it is told, on a busy machine.
const NOTED_WITHIN: Duration = Duration::from_millis(20);

/// A kind of object, in the words of one version, for clients that came to one address.
type Key = (Kind, i16, Option<(String, u16)>);

/// What there is, for clients that watch.
#[derive(Debug)]
pub(super) struct Directory {
    fluvio: Rc<FluvioApi>,
    data_port: u16,
    advertised: Option<Address>,
    neighbours: Rc<Neighbours>,
    /// A node came or went.
    links: Notify,
    /// Raised whenever something may have changed.
    epoch: Cell<u64>,
    changed: Notify,
    lists: RefCell<BTreeMap<Key, List>>,
}

/// The objects of a kind as they were last looked at.
#[derive(Debug, Default)]
struct List {
    /// When that was.
    epoch: u64,
    /// Raised whenever something did change.
    revision: i64,
    objects: BTreeMap<Str, Bytes>,
    /// The whole list, as it is sent.
    all: Bytes,
    /// What the last revision changed, as it is sent.
    changes: Bytes,
}

/// The list of one client that ACLs restrict: it cannot share the common one.
#[derive(Debug)]
pub(super) struct Restricted {
    rights: Rights,
    list: List,
}

impl Restricted {
    pub(super) fn new(rights: Rights) -> Self {
        Self {
            rights,
            list: List::default(),
        }
    }
}

/// What a client that watches is to be told.
#[derive(Debug)]
pub(super) struct News {
    /// What it knows then.
    pub(super) revision: i64,
    /// The answer's body.
    pub(super) body: Bytes,
}

impl Directory {
    pub(super) fn new(fluvio: &Rc<FluvioApi>, data_port: u16, advertised: Option<Address>) -> Self {
        Self {
            fluvio: Rc::clone(fluvio),
            data_port,
            advertised,
            neighbours: Rc::default(),
            links: Notify::new(),
            epoch: Cell::new(1),
            changed: Notify::new(),
            lists: RefCell::default(),
        }
    }

    /// Notices what changes in the cluster, for as long as it runs.
    pub(super) async fn follow(self: Rc<Self>) {
        let mut told = Instant::now();
        let mut asking = JoinSet::new();
        loop {
            let image = self.fluvio.cluster.image_changed();
            let leaders = self.fluvio.cluster.leaders_changed();
            self.neighbours.ask(&self.fluvio, &mut asking);
            // Whoever asks from now on sees it; those who watch are told a little later if they were just told something.
            self.epoch.set(self.epoch.get() + 1);
            let due = told + CHANGES_TOGETHER;
            let is_due = Instant::now() >= due;
            if is_due {
                self.changed.notify_waiters();
                told = Instant::now();
            }
            tokio::select! {
                () = image => {}
                () = leaders => {}
                () = self.links.notified() => {}
                Some(_) = asking.join_next() => {}
                () = sleep_until(due), if !is_due => {}
            }
        }
    }

    /// A node came or went.
    pub(super) fn links_changed(&self) {
        self.links.notify_one();
    }

    /// All nodes, for a client that came to `reached`.
    pub(super) fn spus(&self, reached: SocketAddr) -> Vec<Object<SpuSpec, SpuStatus>> {
        objects::spus(&self.fluvio, &self.data_address(reached), &self.neighbours)
    }

    /// Tells those who watch of a change that was just made, and gives them time to note it. A client looks for a new topic among what it
    /// was told as soon as it hears that the topic was made, and one thread of it notes the one, another hears the other.
    pub(super) async fn tell(&self) {
        self.epoch.set(self.epoch.get() + 1);
        self.changed.notify_waiters();
        sleep(NOTED_WITHIN).await;
    }

    /// Completes when something may have changed after this call.
    pub(super) fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    /// Where a client finds the door for records that came to `reached` to ask.
    pub(super) fn data_address(&self, reached: SocketAddr) -> Address {
        self.advertised.clone().unwrap_or_else(|| Address {
            host: reached.ip().to_canonical().to_string(),
            port: self.data_port,
        })
    }

    /// What a client has to be told that knows a revision, or nothing yet; none if that is all.
    pub(super) fn news(
        &self,
        (kind, version): (Kind, i16),
        reached: SocketAddr,
        known: Option<i64>,
        restricted: Option<&mut Restricted>,
    ) -> Option<News> {
        let address = (kind == Kind::Spu).then(|| {
            let Address { host, port } = self.data_address(reached);
            (host, port)
        });
        let mut lists = self.lists.borrow_mut();
        let (rights, list) = match restricted {
            Some(own) => (Some(&own.rights), &mut own.list),
            None => (None, lists.entry((kind, version, address)).or_default()),
        };
        if list.epoch != self.epoch.get() {
            list.epoch = self.epoch.get();
            list.renew(kind, version, self.objects(kind, version, reached, rights));
        }
        let body = match known {
            Some(known) if known == list.revision => return None,
            Some(known) if known + 1 == list.revision => &list.changes,
            Some(_) | None => &list.all,
        };
        Some(News {
            revision: list.revision,
            body: body.clone(),
        })
    }

    /// The objects of a kind as they are now.
    fn objects(
        &self,
        kind: Kind,
        version: i16,
        reached: SocketAddr,
        rights: Option<&Rights>,
    ) -> BTreeMap<Str, Bytes> {
        match kind {
            Kind::Topic => encoded(objects::topics(&self.fluvio, rights, View::Way), version),
            Kind::Partition => encoded(
                objects::partitions(&self.fluvio, rights, View::Way),
                version,
            ),
            Kind::Spu => encoded(self.spus(reached), version),
            Kind::SmartModule => encoded(objects::smart_modules(&self.fluvio, rights), version),
            Kind::CustomSpu | Kind::SpuGroup | Kind::TableFormat | Kind::Mirror => BTreeMap::new(),
        }
    }
}

fn encoded<S: Field, T: Field>(objects: Vec<Object<S, T>>, version: i16) -> BTreeMap<Str, Bytes> {
    let encoded = objects.into_iter().filter_map(|object| {
        let bytes = encode(&object, version)?;
        Some((object.name, bytes))
    });
    encoded.collect()
}

impl List {
    fn renew(&mut self, kind: Kind, version: i16, objects: BTreeMap<Str, Bytes>) {
        if self.revision > 0 && objects == self.objects {
            return;
        }
        self.revision += 1;
        let is_new = |(name, object): &(&Str, &Bytes)| self.objects.get(*name) != Some(*object);
        let new: Vec<_> = objects.iter().filter(is_new).map(|(_, new)| new).collect();
        let is_gone = |(name, _): &(&Str, &Bytes)| !objects.contains_key(*name);
        let gone = self.objects.iter().filter(is_gone);
        let gone: Vec<_> = gone.map(|(_, gone)| gone).collect();
        let (new, gone) = (new.into_iter(), gone.into_iter());
        let changes = watched(kind, self.revision, false, new, gone);
        let all = watched(kind, self.revision, true, objects.values(), [].iter());
        self.changes = encode(&changes, version).unwrap_or_default();
        self.all = encode(&all, version).unwrap_or_default();
        self.objects = objects;
    }
}
