//! Connects the HTTP API, on its own thread, to the services on the shard thread (ADR 0037).

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;

use axum::Router;
use bytes::BytesMut;
use futures_util::future::BoxFuture;
use thalweg_api::{Audited, Credentials, Identity, Logins, Node, Policy, Schemas};
use thalweg_metadata::MetadataImage;
use thalweg_metadata::acl::{Acls, CLUSTER_NAME, Requester};
use thalweg_metadata::config::{ConfigLayers, StaticConfigs};
use thalweg_metadata::start::AnonymousHttp;
use thalweg_model::BrokerId;
use thalweg_model::acl::{Operation, ResourceType};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::time::{sleep, sleep_until};

use super::{Exporter, LISTENER};
use crate::cluster::Cluster;
use crate::config::{BrokerConfig, Listener};
use crate::kafka::local::LocalClient;
use crate::limits::CONTROLLER_TIMEOUT;
use crate::memory::MemoryLimit;
use crate::security::passwords::Accounts;
use crate::security::{ANONYMOUS, Authentication, Authorizer, INTERNAL};
use crate::task::spawn_local;
use crate::telemetry::audit::Actor;

/// Bytes in flight in each direction of a connection. The buffer never shrinks, and each of a
/// thousand readers has one for each leader.
const BUFFER_BYTES: usize = 32 << 10;

/// A request from the API to the shard thread. The limit on HTTP connections bounds the queue.
enum Job {
    Audit(Identity, Audited),
    IsLive(BrokerId, oneshot::Sender<bool>),
    Connect(Identity, Option<i32>, DuplexStream),
    Authenticate(AuthAttempt, oneshot::Sender<Option<Arc<str>>>),
}

struct AuthAttempt {
    credentials: Credentials,
    from: SocketAddr,
    has_certificate: bool,
}

/// The node's metadata, as the HTTP thread sees it.
#[derive(Default)]
struct Images {
    /// Present once the node serves.
    serving: Option<MetadataImage>,
    /// Present while its start waits for other nodes.
    waiting: Option<MetadataImage>,
    /// The image whose ACLs apply.
    access: Option<MetadataImage>,
}

struct Bridge {
    id: BrokerId,
    static_configs: StaticConfigs,
    access: Option<Authorizer>,
    anonymous_access_advice: Option<&'static str>,
    has_audit: bool,
    /// The names of the PLAIN users of all listeners.
    plain_users: Vec<String>,
    /// `thalweg.memory.bytes`.
    memory_bytes: Option<u64>,
    images: watch::Receiver<Images>,
    jobs: mpsc::UnboundedSender<Job>,
}

pub(super) fn principal(caller: &Identity) -> &str {
    caller.principal.as_deref().unwrap_or(INTERNAL)
}

impl Bridge {
    /// Applies a rule to the current ACLs, unless there is no authorizer or the caller is a super user.
    fn authorize(
        &self,
        caller: &Identity,
        rule: impl Fn(&Authorizer, &Acls, &Requester<'_>) -> bool,
    ) -> bool {
        let requester = Requester {
            principal: principal(caller),
            address: caller.address.ip().to_canonical(),
        };
        self.access.as_ref().is_none_or(|access| {
            let images = self.images.borrow();
            access.is_super_user(requester.principal)
                || (images.access.as_ref()).is_some_and(|it| rule(access, it.acls(), &requester))
        })
    }
}

impl Node for Bridge {
    fn id(&self) -> i32 {
        self.id.0
    }

    fn image(&self) -> Option<MetadataImage> {
        self.images.borrow().serving.clone()
    }

    fn image_while_waiting(&self) -> Option<MetadataImage> {
        self.images.borrow().waiting.clone()
    }

    fn is_live(&self, node: i32) -> BoxFuture<'static, bool> {
        let (sender, is_live) = oneshot::channel();
        drop(self.jobs.send(Job::IsLive(BrokerId(node), sender)));
        Box::pin(async { is_live.await.unwrap_or(false) })
    }

    fn has_effect(&self, name: &str, is_of_topic: bool) -> bool {
        BrokerConfig::has_effect(name, is_of_topic)
    }

    fn has_plain_user(&self, name: &str) -> bool {
        self.plain_users.iter().any(|known| known == name)
    }

    fn memory_bytes(&self) -> usize {
        MemoryLimit::find(self.memory_bytes).bytes()
    }

    fn min_in_sync(&self, image: &MetadataImage, topic: &str) -> usize {
        let layers = ConfigLayers::new(image, self.id, &self.static_configs);
        layers.topic_config(topic).min_insync_replicas as usize
    }

    fn connect(&self, caller: &Identity, broker: Option<i32>) -> DuplexStream {
        let (api_end, shard_end) = duplex(BUFFER_BYTES);
        // If the node is stopping, the shard's end is dropped and the stream closes.
        drop(
            self.jobs
                .send(Job::Connect(caller.clone(), broker, shard_end)),
        );
        api_end
    }

    fn allows(
        &self,
        caller: &Identity,
        operation: Operation,
        resource: (ResourceType, &str),
    ) -> bool {
        self.authorize(caller, |access, acls, requester| {
            access.allows(acls, requester, operation, resource)
        })
    }

    fn cluster_allows_creating(&self, caller: &Identity, topic: &str) -> bool {
        let cluster = (ResourceType::Cluster, CLUSTER_NAME);
        self.authorize(caller, |access, acls, requester| {
            access.allows(acls, requester, Operation::Create, cluster)
                && Authorizer::reaches_topic(acls, requester, Operation::Create, topic)
        })
    }

    fn anonymous_access_advice(&self) -> Option<&'static str> {
        self.anonymous_access_advice
    }

    fn audit(&self, caller: &Identity, event: Audited) {
        if self.has_audit {
            drop(self.jobs.send(Job::Audit(caller.clone(), event)));
        }
    }

    fn authenticate(
        &self,
        credentials: Credentials,
        from: SocketAddr,
        has_certificate: bool,
    ) -> BoxFuture<'static, Option<Arc<str>>> {
        let attempt = AuthAttempt {
            credentials,
            from,
            has_certificate,
        };
        let (sender, principal) = oneshot::channel();
        drop(self.jobs.send(Job::Authenticate(attempt, sender)));
        Box::pin(async { principal.await.ok().flatten() })
    }
}

/// Whether any listener for clients requires authentication.
fn authenticates(config: &BrokerConfig) -> bool {
    let guards = config
        .listeners()
        .iter()
        .filter_map(|listener| config.listener_security(&listener.bound.name));
    let mut certificates = guards
        .clone()
        .filter_map(|guard| guard.certificates.as_ref())
        .chain(config.fluvio_certificates());
    guards.clone().any(|guard| guard.sasl.is_some())
        || certificates.any(|tls| tls.authenticates_clients())
}

/// Whether other machines can use the Kafka listeners without credentials or ACLs.
fn is_open(config: &BrokerConfig) -> bool {
    let mut listeners = config.listeners().iter();
    !authenticates(config)
        && config.authorizer().is_none()
        && listeners.any(|listener| !listener.is_local())
}

/// No advice gives HTTP clients more than Kafka clients have, now or once the cluster is secured.
fn anonymous_access_advice(config: &BrokerConfig) -> Option<&'static str> {
    let is_secured = authenticates(config) || config.authorizer().is_some();
    if is_secured || config.http().anonymous_access == AnonymousHttp::Never {
        None
    } else if is_open(config) {
        Some(
            "set thalweg.http.anonymous=if-open (in a container, KAFKA_THALWEG_HTTP_ANONYMOUS=if-open)",
        )
    } else {
        Some(
            "bind this listener to loopback like the Kafka listeners, as with thalweg.metrics.listener=127.0.0.1:9644",
        )
    }
}

/// How to use the console of a node without users, if only browsers on its own machine can.
pub(super) fn console_advice(config: &BrokerConfig) -> Option<&'static str> {
    let is_closed = is_open(config) && !policy(config).anonymous_elsewhere;
    anonymous_access_advice(config).filter(|_| is_closed)
}

fn policy(config: &BrokerConfig) -> Policy {
    let advertised = config
        .listeners()
        .iter()
        .map(|listener| listener.advertised_host.to_ascii_lowercase());

    let (http, authenticates) = (config.http(), authenticates(config));
    let (anonymous_on_loopback, anonymous_remote) = match http.anonymous_access {
        AnonymousHttp::Never => (false, false),
        AnonymousHttp::Auto => (!authenticates, false),
        AnonymousHttp::IfOpen => (!authenticates, is_open(config)),
        AnonymousHttp::Always => (true, true),
    };

    let has_tls = |listener: &Listener| listener.protocol.has_tls;
    let logins = if !authenticates && config.authorizer().is_none() {
        Logins::OnlyIfNeeded
    } else if config.is_secured() && config.listeners().iter().all(has_tls) {
        Logins::OnlyWithTls
    } else {
        Logins::Always
    };

    Policy {
        logins,
        anonymous_on_loopback,
        anonymous_elsewhere: anonymous_remote,
        hosts: advertised.chain(http.hosts.iter().cloned()).collect(),
    }
}

/// Returns a function that adds the API's routes to the metrics route; `None` on a controller-only
/// node. The API responds with 503 until the node serves, except for the health of a waiting node.
pub(super) fn start(
    services: &Rc<Exporter>,
    serving: oneshot::Receiver<super::Opening>,
) -> Option<impl FnOnce(Router) -> Router + Send + use<>> {
    let config = &services.config;
    let listener: Rc<str> = config.listeners().first()?.bound.name.as_str().into();

    let (publisher, images) = watch::channel(Images::default());
    let (jobs, mut queue) = mpsc::unbounded_channel();
    let bridge = Bridge {
        id: config.node_id(),
        static_configs: config.static_configs().clone(),
        access: config.authorizer().cloned(),
        memory_bytes: config.resources().memory_bytes,
        anonymous_access_advice: anonymous_access_advice(config),
        has_audit: services.telemetry.audit.is_some(),
        plain_users: Accounts::new(
            (config.listeners().iter()).filter_map(|it| config.listener_security(&it.bound.name)),
            true,
        )
        .plain_users(),
        images,
        jobs,
    };

    let schemas = Schemas::new(Arc::new(bridge));
    services
        .kafka
        .writer
        .schemas
        .get_or_init(|| schemas.clone());
    let registry = &services.kafka.transforms.registry;
    registry.get_or_init(|| Box::new(schemas.clone()));

    let derivations = Rc::new(Mutex::new(()));
    let (services, policy) = (Rc::clone(services), policy(config));
    spawn_local(publish_images(
        Rc::clone(&services.cluster),
        publisher,
        serving,
    ));

    spawn_local(async move {
        while let Some(job) = queue.recv().await {
            let services = Rc::clone(&services);
            match job {
                Job::Audit(caller, event) => {
                    if let Some(audit) = &services.telemetry.audit {
                        super::audit::record(audit, &caller, event);
                    }
                }
                Job::IsLive(node, sender) => {
                    sender.send(services.cluster.is_live(node)).ok();
                }
                Job::Connect(caller, broker, stream) => {
                    let login = Authentication::preauthenticated(principal(&caller));
                    let client = LocalClient::new(
                        &services.kafka,
                        caller.address,
                        &listener,
                        thalweg_api::CLIENT_ID,
                        login,
                    );
                    spawn_local(serve(client, broker.map(BrokerId), stream));
                }
                Job::Authenticate(attempt, sender) => {
                    let derivations = Rc::clone(&derivations);
                    spawn_local(async move {
                        sender.send(authenticate(&services, attempt, &derivations).await)
                    });
                }
            }
        }
    });

    Some(move |metrics| thalweg_api::router(&schemas, policy, metrics))
}

async fn publish_images(
    cluster: Rc<Cluster>,
    publisher: watch::Sender<Images>,
    mut serving: oneshot::Receiver<super::Opening>,
) {
    let mut is_serving = false;
    loop {
        tokio::select! {
            // The receiver of the opening runs only after the images below are published.
            opening = &mut serving, if !is_serving => match opening {
                Ok(_opening) => is_serving = true,
                Err(_stopped) => return,
            },
            () = cluster.image_changed() => {}
        }
        let is_open = is_serving || cluster.is_waiting();
        let image = || MetadataImage::clone(&cluster.image());
        let access = cluster.access_image().filter(|_| is_open);
        publisher.send_replace(Images {
            serving: is_serving.then(image),
            waiting: cluster.is_waiting().then(image),
            access: access.map(Arc::unwrap_or_clone),
        });
    }
}

/// Serves one request at a time until the connection ends.
async fn serve(
    client: LocalClient,
    broker: Option<BrokerId>,
    mut stream: DuplexStream,
) -> Option<()> {
    loop {
        let mut frame = BytesMut::zeroed(stream.read_u32().await.ok()? as usize);
        stream.read_exact(&mut frame).await.ok()?;
        let response = client.exchange(broker, frame, CONTROLLER_TIMEOUT).await?;
        // An HTTP request has a connection of its own, so a quota has to delay this response, and
        // not the next request.
        if let Some(until) = client.throttled_until() {
            sleep_until(until).await;
        }
        stream.write_all(&response).await.ok()?;
    }
}

async fn authenticate(
    services: &Exporter,
    AuthAttempt {
        credentials,
        from,
        has_certificate,
    }: AuthAttempt,
    derivations: &Mutex<()>,
) -> Option<Arc<str>> {
    let config = &services.config;
    let guards = config
        .listeners()
        .iter()
        .filter_map(|listener| config.listener_security(&listener.bound.name));
    let accounts = Accounts::new(guards, has_certificate);
    let (mechanism, claimed) = match &credentials {
        Credentials::Password(name, _) => ("Basic", Some(name.clone())),
        Credentials::Token(_) => ("Bearer", None),
    };

    let image = services.cluster.access_image().unwrap_or_default();
    let name = match credentials {
        Credentials::Password(name, password) => accounts
            .is_password(&image, &name, password, derivations)
            .await
            .then_some(name),
        Credentials::Token(token) => {
            accounts
                .bearer_of(&token, services.clock.now().wall.0)
                .await
        }
    };

    if let Some(audit) = &services.telemetry.audit {
        let principal = claimed
            .as_ref()
            .or(name.as_ref())
            .map(|name| format!("User:{name}"));
        let actor = Actor::new(principal.as_deref().unwrap_or(ANONYMOUS), from, LISTENER);
        audit.login(
            actor,
            mechanism,
            name.is_none().then_some("invalid credentials"),
        );
    }

    if name.is_none() {
        tracing::warn!(peer = %from, "HTTP authentication failed");
        sleep(config.failed_authentication_delay()).await;
    }
    Some(format!("User:{}", name?).into())
}
