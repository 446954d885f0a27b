//! Two network namespaces with a cable between them. A test can cut the cable, and neither end
//! notices.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use super::skip;

const PREFIX: &str = "portalock-test";
/// The namespaces have no other connection. So every pair can have the same addresses.
const NEAR: &str = "10.213.7.1";
const FAR: &str = "10.213.7.2";
const NEAR_MAC: &str = "02:00:00:00:00:01";

/// The two ends. Dropping the value removes them.
pub struct Cable {
    near: String,
    far: String,
    /// Whether the packet filter cuts the cable. Otherwise the near end is switched off, which the
    /// far end does not see either.
    by_filter: bool,
}

impl Cable {
    /// Creates a cable. If that is not possible, it reports why and returns `None`.
    pub fn try_new() -> Option<Self> {
        Self::new().map_err(|why| skip(&format!("no network namespaces: {why}"))).ok()
    }

    /// Creates a cable. It needs root and the command `ip`. Otherwise it returns the reason.
    fn new() -> Result<Self, String> {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        remove_left_behind();
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let name = |end| format!("{PREFIX}-{}-{number}-{end}", std::process::id());
        // From here on, dropping `cable` removes what was created.
        let mut cable = Self { near: name("near"), far: name("far"), by_filter: false };
        run(&["ip", "netns", "add", &cable.near])?;
        run(&["ip", "netns", "add", &cable.far])?;
        let link = format!("link add eth0 address {NEAR_MAC} type veth peer name eth0 netns");
        run(&words(&["ip", "-n", &cable.near], &format!("{link} {}", cable.far)))?;
        for (end, address) in [(&cable.near, NEAR), (&cable.far, FAR)] {
            let ip = ["ip", "-n", end];
            run(&words(&ip, &format!("address add {address}/24 dev eth0")))?;
            // Processes at this end can use the address even if the cable is cut.
            run(&words(&ip, &format!("address add {address}/32 dev lo")))?;
            run(&words(&ip, "link set lo up"))?;
            run(&words(&ip, "link set eth0 up"))?;
        }
        // Otherwise ARP fails while the near end is switched off, and the far end gets "no route".
        let neighbour = format!("neigh replace {NEAR} lladdr {NEAR_MAC} dev eth0");
        run(&words(&["ip", "-n", &cable.far], &neighbour))?;
        cable.by_filter = cable.filter("add table inet cut").is_ok();
        Ok(cable)
    }

    pub fn near_address() -> &'static str {
        NEAR
    }

    pub fn far_address() -> &'static str {
        FAR
    }

    /// Returns the first words of a command that runs at the near end.
    pub fn at_near(&self) -> [&str; 4] {
        ["ip", "netns", "exec", &self.near]
    }

    /// Returns the first words of a command that runs at the far end.
    pub fn at_far(&self) -> [&str; 4] {
        ["ip", "netns", "exec", &self.far]
    }

    /// Sets the host names that are known at the near end, in the form of `/etc/hosts`. Running
    /// processes see each change.
    pub fn hosts(&self, lines: &str) {
        let dir = etc_of(&self.near);
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join("hosts"), lines).unwrap();
    }

    /// Returns an IPv4 and an IPv6 address that never answer. The near end sends packets to them.
    pub fn swallowing(&self) -> [&'static str; 2] {
        let lost = ["10.213.7.99", "fd00:213::99"];
        let ip = ["ip", "-n", &self.near];
        run(&words(&ip, "address replace fd00:213::1/64 dev eth0 nodad")).unwrap();
        for address in lost {
            let to_nobody = format!("neigh replace {address} lladdr 02:00:00:00:00:99 dev eth0");
            run(&words(&ip, &to_nobody)).unwrap();
        }
        lost
    }

    /// Cuts the cable: packets are lost in both directions. Processes at the same end still reach
    /// each other.
    pub fn cut(&self) {
        let done = if self.by_filter {
            self.filter(
                "add chain inet cut in { type filter hook input priority 0; }; \
                 add rule inet cut in iifname != lo drop; \
                 add chain inet cut post { type filter hook postrouting priority 0; }; \
                 add rule inet cut post oifname != lo drop",
            )
        } else {
            run(&words(&["ip", "-n", &self.near], "link set eth0 down"))
        };
        done.expect("the cable cannot be cut");
    }

    pub fn mend(&self) {
        let done = if self.by_filter {
            self.filter("flush table inet cut; delete table inet cut; add table inet cut")
        } else {
            run(&words(&["ip", "-n", &self.near], "link set eth0 up"))
        };
        done.expect("the cable cannot be mended");
    }

    fn filter(&self, rules: &str) -> Result<(), String> {
        let mut command = self.at_near().to_vec();
        command.extend(["nft", rules]);
        run(&command)
    }
}

impl Drop for Cable {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(etc_of(&self.near));
        for end in [&self.near, &self.far] {
            let _ = run(&["ip", "netns", "delete", end]);
        }
    }
}

fn words<'a>(first: &[&'a str], rest: &'a str) -> Vec<&'a str> {
    first.iter().copied().chain(rest.split(' ')).collect()
}

fn run(words: &[&str]) -> Result<(), String> {
    let output = Command::new(words[0]).args(&words[1..]).stdin(Stdio::null()).output();
    let output = output.map_err(|error| format!("{words:?}: {error}"))?;
    if output.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&output.stderr);
    Err(format!("{}: {}", words.join(" "), said.trim()))
}

/// Returns the folder whose files `ip netns exec` shows in `/etc`.
fn etc_of(namespace: &str) -> PathBuf {
    Path::new("/etc/netns").join(namespace)
}

/// Removes the namespaces of processes that were killed before they could do it.
fn remove_left_behind() {
    let Ok(output) = Command::new("ip").args(["netns", "list"]).output() else { return };
    for line in String::from_utf8_lossy(&output.stdout).lines() {
        let name = line.split(' ').next().unwrap_or_default();
        let pid = name.strip_prefix(PREFIX).and_then(|rest| rest.split('-').nth(1));
        if pid.is_some_and(|pid| !Path::new("/proc").join(pid).exists()) {
            let _ = std::fs::remove_dir_all(etc_of(name));
            let _ = run(&["ip", "netns", "delete", name]);
        }
    }
}
