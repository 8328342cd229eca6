//! The distribution of hashes over the servers of a twemproxy pool.

use md5::{Digest, Md5};

/// A value of the option `distribution`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Distribution {
    /// Consistent hashing. Few keys move when a server joins or leaves.
    #[default]
    Ketama,
    /// The remainder of the hash and the sum of the weights.
    Modula,
    /// Any server for each request.
    Random,
}

impl Distribution {
    pub fn from_name(name: &str) -> Option<Self> {
        match name {
            "ketama" => Some(Self::Ketama),
            "modula" => Some(Self::Modula),
            "random" => Some(Self::Random),
            _ => None,
        }
    }
}

/// The facts about a server that decide its share of the keys.
#[derive(Clone, Copy, Debug)]
pub struct Server<'a> {
    pub name: &'a str,
    /// 1 or more.
    pub weight: u32,
}

/// The average number of points of a server on the ring.
const POINTS_PER_SERVER: f32 = 160.0;
/// The number of points that one digest gives.
const POINTS_PER_DIGEST: f32 = 4.0;

/// The live servers of a pool and their shares. Servers are named by their index in the pool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ring {
    /// Points with their servers, in ascending order. A hash belongs to the first point that is not below it.
    Points(Vec<(u32, u32)>),
    /// Each server is in the list as often as its weight says.
    Shares(Vec<Share>),
    /// The servers in their order, for random choice.
    Any(Vec<u32>),
}

/// The hashes of a server, as remainders of the total weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The end of the range of remainders.
    end: u64,
    server: u32,
}

impl Ring {
    /// Distributes the hashes over the servers for which `is_live` is true.
    pub fn new(distribution: Distribution, servers: &[Server<'_>], is_live: impl Fn(usize) -> bool) -> Self {
        let order = ordered(servers, is_live);
        match distribution {
            Distribution::Ketama => Self::Points(points(servers, &order)),
            Distribution::Modula => {
                let mut end = 0;
                Self::Shares(
                    order
                        .into_iter()
                        .map(|server| {
                            end += u64::from(servers[server].weight);
                            Share { end, server: server as u32 }
                        })
                        .collect(),
                )
            }
            Distribution::Random => Self::Any(order.into_iter().map(|server| server as u32).collect()),
        }
    }

    /// The server of a hash, or `None` if no server is live. `random` decides if the distribution is random.
    pub fn server(&self, hash: u32, random: impl FnOnce() -> u64) -> Option<usize> {
        let server = match self {
            Self::Points(points) => {
                let at = points.partition_point(|&(point, _)| point < hash);
                points.get(at).or(points.first()).map(|&(_, server)| server)
            }
            Self::Shares(shares) => {
                let total = shares.last()?.end;
                let remainder = u64::from(hash) % total;
                shares.get(shares.partition_point(|share| share.end <= remainder)).map(|share| share.server)
            }
            Self::Any(servers) => {
                let count = servers.len() as u64;
                (count > 0).then(|| servers[(random() % count) as usize])
            }
        };
        server.map(|server| server as usize)
    }
}

/// The live servers in the order of twemproxy: shorter names first, then by bytes.
fn ordered(servers: &[Server<'_>], is_live: impl Fn(usize) -> bool) -> Vec<usize> {
    let mut order: Vec<usize> = (0..servers.len()).filter(|&server| is_live(server)).collect();
    order.sort_by_key(|&server| (servers[server].name.len(), servers[server].name));
    order
}

fn points(servers: &[Server<'_>], order: &[usize]) -> Vec<(u32, u32)> {
    let total: u64 = order.iter().map(|&server| u64::from(servers[server].weight)).sum();
    let mut points = Vec::new();
    for &server in order {
        let Server { name, weight } = servers[server];
        for number in 0..digest_count(weight, total, order.len()) {
            let digest = Md5::digest(format!("{name}-{number}"));
            let (words, _) = digest.as_chunks::<4>();
            points.extend(words.iter().map(|&word| (u32::from_le_bytes(word), server as u32)));
        }
    }
    points.sort_by_key(|&(point, _)| point);
    points
}

/// The number of digests of a server. The result depends on the precision of 32-bit numbers and on the order
/// of the steps.
fn digest_count(weight: u32, total: u64, servers: usize) -> u32 {
    let share = weight as f32 / total as f32;
    let exact = share * POINTS_PER_SERVER / POINTS_PER_DIGEST * servers as f32;
    (f64::from(exact) + 1e-10) as f32 as u32
}
