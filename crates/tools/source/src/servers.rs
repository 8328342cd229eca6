//! Finds the primaries behind an address: those of a cluster, that of a Sentinel group, or that of one
//! server.

use crate::view::{Answer, Primary, Sender, Settings, SourceView, ViewFilter, tcp_address};
use crate::{Error, ErrorKind, Fingerprint, Outcome, fail};
use shoal_client::{Address, Client, ClientError, Timeouts, cluster_nodes};
use shoal_manager::Access;
use shoal_manager::entrance::{needs_host_names, pool_of, use_host_names};
use shoal_protocol::cluster_nodes::Node;
use shoal_protocol::info::{info_field, info_number, numbered_fields, property};
use shoal_protocol::value::Value;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The time for a connection, and for each reply. Another server is asked after it.
const ANSWER_LIMIT: Duration = Duration::from_secs(2);
/// The maximum number of replicas on the way to a primary.
const CHAIN_MAX: usize = 8;

/// The servers to save, or to restore to.
#[derive(Clone)]
pub struct Servers {
    /// Any node, Sentinel or server.
    pub address: Address,
    /// The name of the group, if a Sentinel watches several.
    pub group: Option<String>,
    pub access: Arc<Access>,
    /// The last survey of any clone. So a later surveyor does not depend on the one address.
    learned: Arc<Mutex<Learned>>,
}

#[derive(Clone, Default)]
struct Learned {
    peers: Vec<Address>,
    fingerprint: Option<Fingerprint>,
}

/// Asks one server after another, because each can fail or be cut off.
pub struct Surveyor {
    servers: Servers,
    /// The servers that can answer, the next one first.
    known: Vec<Address>,
    reads_settings: bool,
    /// The digest of the last shared settings, and these.
    settings: Option<(String, Settings)>,
    filter: ViewFilter,
    /// The first node that answers decides this.
    needs_host_names: Option<bool>,
}

impl Servers {
    pub fn new(address: Address, group: Option<String>, access: Access) -> Self {
        Self { address, group, access: Arc::new(access), learned: Arc::default() }
    }

    /// The nodes or Sentinels that the last survey has found.
    pub fn peers(&self) -> Vec<Address> {
        self.learned().peers.clone()
    }

    /// Lets new surveyors ask these servers too.
    pub fn set_peers(&self, peers: Vec<Address>) {
        self.learned().peers = peers;
    }

    fn learned(&self) -> MutexGuard<'_, Learned> {
        self.learned.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Surveyor {
    pub fn new(servers: Servers) -> Self {
        let Learned { peers, fingerprint } = servers.learned().clone();
        let mut surveyor = Self {
            known: vec![servers.address.clone()],
            servers,
            reads_settings: true,
            settings: None,
            filter: ViewFilter::new(if peers.is_empty() { None } else { fingerprint }),
            needs_host_names: None,
        };
        surveyor.learn(peers);
        surveyor
    }

    /// Creates a surveyor that does not read the shared settings of a cluster, so its user needs fewer
    /// permissions.
    pub fn without_settings(servers: Servers) -> Self {
        Self { reads_settings: false, ..Self::new(servers) }
    }

    /// # Errors
    /// No server has answered. The text is about the first one.
    pub fn survey(&mut self) -> Outcome<SourceView> {
        let mut first_error = None;
        for _ in 0..self.known.len() {
            let address = self.known[0].clone();
            self.known.rotate_left(1);
            match self.ask(&address).and_then(|answer| self.accept(&address, answer)) {
                Ok(survey) => return Ok(survey),
                Err(error) => {
                    _ = first_error
                        .get_or_insert(error.reworded(|text| format!("Cannot ask {address}: {text}")));
                }
            }
        }
        Err(first_error.unwrap_or_else(|| ErrorKind::Server.error("No server is known.")))
    }

    /// As [`Surveyor::survey`]. A server that loads its data or runs a long command gets this much time.
    ///
    /// # Errors
    /// See [`Surveyor::survey`].
    pub fn first_survey(&mut self, limit: Duration) -> Outcome<SourceView> {
        let ask = || {
            Some(self.survey())
                .filter(|survey| !matches!(survey, Err(error) if error.kind == ErrorKind::Busy))
        };
        shoal_client::wait_for("an answer", limit, ask).unwrap_or_else(|_| self.survey())
    }

    fn accept(&mut self, address: &Address, answer: Answer) -> Outcome<SourceView> {
        let Answer { view, peers } = answer;
        let sender = if *address == self.servers.address { Sender::NamedByUser } else { Sender::Peer };
        self.filter.accept(&view, sender, self.known.len())?;
        *self.servers.learned() =
            Learned { peers: peers.clone(), fingerprint: Some(view.fingerprint.clone()) };
        self.learn(peers);
        Ok(view)
    }

    fn ask(&mut self, address: &Address) -> Outcome<Answer> {
        let describe = |error: ClientError| match error.is_timeout() {
            true => {
                ErrorKind::Busy.error(format!("it does not reply within {} seconds.", ANSWER_LIMIT.as_secs()))
            }
            false => Error::from(error),
        };
        let client =
            &mut self.servers.access.connect(address, Timeouts::all(ANSWER_LIMIT)).map_err(describe)?;
        let info = client.text(&["INFO"]).map_err(describe)?;
        if numbered_fields(&info, "master").next().is_some()
            || info_field(&info, "sentinel_masters").is_some()
        {
            self.ask_sentinel(client, &info)
        } else if info_number(&info, "cluster_enabled") == 1 {
            self.ask_node(client, address, &info)
        } else if let Some(node) =
            self.servers.access.ordinary_port(address, client, &info, Timeouts::all(ANSWER_LIMIT))?
        {
            let client = &mut self.servers.access.connect(&node, Timeouts::all(ANSWER_LIMIT))?;
            let info = client.text(&["INFO"])?;
            self.ask_node(client, &node, &info)
        } else {
            self.ask_server(address, &info)
        }
    }

    fn ask_node(&mut self, client: &mut Client, address: &Address, info: &str) -> Outcome<Answer> {
        let mut nodes = cluster_nodes(client)?;
        let is_hidden = |node: &Node| {
            node.has_flag("myself") && needs_host_names(node, address, Timeouts::all(ANSWER_LIMIT))
        };
        if *self.needs_host_names.get_or_insert_with(|| nodes.iter().any(is_hidden)) {
            use_host_names(&mut nodes);
        }
        let cluster_name = info_field(info, "cluster_name").unwrap_or_default();
        let mut answer = Answer::of_cluster(&nodes, address, cluster_name)?;
        answer.view.settings = self.shared_settings(client, info)?;
        Ok(answer)
    }

    fn ask_sentinel(&mut self, client: &mut Client, info: &str) -> Outcome<Answer> {
        let names: Vec<&str> =
            numbered_fields(info, "master").filter_map(|(_, list)| property(list, ',', "name")).collect();
        let name = match (self.servers.group.as_deref(), names.as_slice()) {
            (Some(name), _) if names.contains(&name) => name.to_owned(),
            (None, [name]) => (*name).to_owned(),
            (_, []) => fail!(Refused: "this Sentinel watches no group."),
            _ => fail!(Refused: "--group must name one of its groups: {}.", names.join(", ")),
        };
        let primary = client.run(&["SENTINEL", "MASTER", &name])?;
        let sentinels = client.run(&["SENTINEL", "SENTINELS", &name])?;
        let replicas = client.call(&["SENTINEL", "REPLICAS", &name])?;
        let answer = Answer::of_group(&name, &primary, &sentinels, &replicas);
        self.servers.group = Some(name);
        Ok(answer)
    }

    /// A replica leads to its primary.
    fn ask_server(&self, own: &Address, info: &str) -> Outcome<Answer> {
        if self.servers.group.is_some() {
            fail!(Refused: "it is not a Sentinel, so it has no --group.");
        }
        let mut address = own.clone();
        let mut answer = Some(info.to_owned());
        let mut next = primary_in(info);
        for _ in 0..CHAIN_MAX {
            let Some(primary) = next.take() else { break };
            let client = self.servers.access.connect(&primary, Timeouts::all(ANSWER_LIMIT));
            answer = client.ok().and_then(|mut client| client.text(&["INFO", "replication"]).ok());
            address = primary;
            next = answer.as_deref().and_then(primary_in);
        }
        let is_silent = answer.is_none();
        // After a wrong REPLICAOF, the server that the user has named has other data. So only the primary
        // counts.
        let mut fingerprint = Fingerprint::default();
        fingerprint.add_server(&address.to_string());
        fingerprint.add_stream(answer.as_deref().unwrap_or(info));
        // A primary that does not answer gives no new facts. The replica may be promoted, or the primary may
        // be an unrelated server that answers again later.
        if is_silent
            && let Some(last) = self.filter.fingerprint()
            && last.matches(&fingerprint)
        {
            fingerprint = last.clone();
        }
        let is_cut_off = info_field(info, "master_link_status").is_some_and(|status| status.trim() != "up");
        let is_replica = primary_in(info).is_some();
        let view = SourceView {
            primaries: vec![Primary::alone(address)],
            is_proxy: pool_of(info).is_some(),
            is_replica,
            is_cut_off,
            fingerprint,
            ..SourceView::default()
        };
        Ok(Answer { view, peers: Vec::new() })
    }

    /// Remembers further servers to ask. The address that the user has named always stays, because its DNS
    /// name can lead to new servers.
    fn learn(&mut self, addresses: Vec<Address>) {
        self.known.retain(|known| *known == self.servers.address || addresses.contains(known));
        for address in addresses {
            if !self.known.contains(&address) {
                self.known.push(address);
            }
        }
    }

    fn shared_settings(&mut self, client: &mut Client, info: &str) -> Result<Option<Settings>, ClientError> {
        if !self.reads_settings {
            return Ok(None);
        }
        let Some(digest) = info_field(info, SETTINGS_DIGEST) else { return Ok(None) };
        if self.settings.as_ref().is_none_or(|(known, _)| known != digest) {
            let texts = |reply: Value| -> Vec<String> {
                reply
                    .as_elements()
                    .into_iter()
                    .flatten()
                    .filter_map(|text| Some(text.as_text()?.into_owned()))
                    .collect()
            };
            let pairs = texts(client.run(&["CLUSTER", "CONFIG", "GET", "*"])?);
            let directives =
                pairs.as_chunks().0.iter().map(|[name, value]| (name.clone(), value.clone())).collect();
            self.settings = Some((
                digest.to_owned(),
                Settings { directives, users: texts(client.run(&["ACL", "LIST"])?) },
            ));
        }
        Ok(self.settings.as_ref().map(|(_, settings)| settings.clone()))
    }
}

/// The field of INFO that a node with shared settings has.
const SETTINGS_DIGEST: &str = "shared_settings_digest";

fn primary_in(info: &str) -> Option<Address> {
    tcp_address(info_field(info, "master_host")?.trim(), info_field(info, "master_port")?.trim())
}
