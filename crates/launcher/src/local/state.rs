//! The state file of a local cluster, which lists its nodes.

use std::fs::{self, File};
use std::io::{self, Write};

use serde_json::{Value, json};

use super::plan::{Plan, Services};
use crate::directory::DataDirectory;
use crate::error::Failure;

pub(crate) const STATE_FILE: &str = "shoal.json";
/// The version of the state file of a cluster.
const CLUSTER_VERSION: u64 = 1;
/// The version of the state file of a group with Sentinels, which older programs cannot start.
const GROUP_VERSION: u64 = 2;

/// The contents of the state file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct State {
    port: u64,
    nodes: u64,
    replicas: u64,
    has_sentinels: bool,
    is_durable: bool,
    wanted_nodes: Option<u16>,
    services: Services,
    /// Whether the nodes have formed a cluster.
    pub is_formed: bool,
}

impl State {
    pub(super) fn new(plan: &Plan, is_formed: bool) -> Self {
        let (port, nodes, replicas) = (plan.port.into(), plan.nodes.into(), plan.replicas.into());
        Self {
            port,
            nodes,
            replicas,
            has_sentinels: !plan.is_cluster(),
            is_durable: plan.is_durable,
            wanted_nodes: plan.wanted_nodes,
            services: plan.services,
            is_formed,
        }
    }

    pub(super) fn plan(&self) -> Result<Plan, Failure> {
        let number = |value: u64| u16::try_from(value).unwrap_or(0);
        let port = number(self.port);
        let plan = match self.has_sentinels {
            true => Plan::with_sentinels(port),
            false => Plan::new(port, number(self.nodes), number(self.replicas)),
        };
        let plan = Plan { is_durable: self.is_durable, ..plan? };
        self.wanted_nodes.map_or(Ok(plan), |wanted| plan.resized(wanted))?.with_services(self.services)
    }

    fn encode(&self) -> String {
        let state = json!({
            "version": if self.has_sentinels { GROUP_VERSION } else { CLUSTER_VERSION },
            "port": self.port,
            "nodes": self.nodes,
            "replicas": self.replicas,
            "durable": self.is_durable,
            "wanted_nodes": self.wanted_nodes,
            "metrics_port": self.services.metrics_port,
            "forwarding": self.services.is_forwarding,
            "formed": self.is_formed,
        });
        format!("{state:#}\n")
    }

    fn decode(text: &str) -> Option<Self> {
        let state: Value = serde_json::from_str(text).ok()?;
        let number = |name: &str| state.get(name).and_then(Value::as_u64);
        let version = number("version")?;
        [CLUSTER_VERSION, GROUP_VERSION].contains(&version).then_some(())?;
        // Files of earlier versions lack some fields.
        let flag = |name: &str| state.get(name).map_or(Some(false), Value::as_bool);
        let optional = |name: &str| match &state[name] {
            Value::Null => Some(None),
            value => u16::try_from(value.as_u64()?).ok().map(Some),
        };
        Some(Self {
            port: number("port")?,
            nodes: number("nodes")?,
            replicas: number("replicas")?,
            has_sentinels: version == GROUP_VERSION,
            is_durable: flag("durable")?,
            wanted_nodes: optional("wanted_nodes")?.filter(|_| version == CLUSTER_VERSION),
            services: Services {
                metrics_port: optional("metrics_port")?.unwrap_or(0),
                is_forwarding: flag("forwarding")?,
            },
            is_formed: state.get("formed")?.as_bool()?,
        })
    }
}

/// Loads the state of the cluster. `None` without a state file.
pub(super) fn load(directory: &DataDirectory) -> Result<Option<State>, Failure> {
    match fs::read_to_string(directory.path(STATE_FILE)) {
        Ok(text) => State::decode(&text).map(Some).ok_or_else(|| {
            format!(
                "{}/{STATE_FILE} cannot be read (another version?). Run `shoal up --fresh{}` to erase the \
                 cluster, or choose another directory with --dir.",
                directory.shown(),
                directory.option()
            )
        }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("cannot read {}/{STATE_FILE}: {error}", directory.shown())),
    }
}

/// Loads the state of the cluster. Returns an error if there is none.
pub(super) fn existing(directory: &DataDirectory) -> Result<State, Failure> {
    load(directory)?.ok_or_else(|| {
        format!("{} has no cluster. `shoal up{}` creates one.", directory.shown(), directory.option())
    })
}

/// Writes the state file atomically. After a crash the file contains the old or the new state.
pub(super) fn save(directory: &DataDirectory, state: &State) -> Result<(), Failure> {
    let (path, temporary) = (directory.path(STATE_FILE), directory.path("shoal.json.tmp"));
    let write = || -> io::Result<()> {
        let mut file = File::create(&temporary)?;
        file.write_all(state.encode().as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, &path)?;
        File::open(directory.root())?.sync_all()
    };
    write().map_err(|error| format!("cannot write {}/{STATE_FILE}: {error}", directory.shown()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::local::plan::tests::PLAN;

    #[test]
    fn the_state_reads_back() {
        let group = Plan::with_sentinels(30001).unwrap();
        let changing = Plan { services: Services { metrics_port: 9121, is_forwarding: true }, ..PLAN }
            .resized(8)
            .unwrap();
        for (plan, is_formed) in [
            (PLAN, true),
            (changing, true),
            (PLAN, false),
            (group, true),
            (Plan { is_durable: true, ..PLAN }, true),
        ] {
            let state = State::new(&plan, is_formed);
            assert_eq!(state.plan().unwrap(), plan);
            assert_eq!(State::decode(&state.encode()), Some(state));
        }
        for text in ["", "{}", "[]", r#"{"version":3,"port":1,"nodes":6,"replicas":1,"formed":true}"#] {
            assert_eq!(State::decode(text), None, "{text}");
        }
        let impossible = r#"{"version":1,"port":1,"nodes":70000,"replicas":1,"formed":true}"#;
        assert!(State::decode(impossible).unwrap().plan().is_err());
    }

    #[test]
    fn an_old_state_is_not_durable() {
        let old = r#"{"version":1,"port":30001,"nodes":6,"replicas":1,"formed":true}"#;
        assert_eq!(State::decode(old).unwrap().plan(), Ok(PLAN));
    }
}
