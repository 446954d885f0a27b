//! The network between one client and all its servers. It can fall silent in each direction.

use std::sync::{Arc, Mutex};

use super::proxy::{Direction, Piece, Proxy, Silence};

type Hook = Arc<dyn Fn(Direction, &str) + Send + Sync>;

/// One proxy for each server. Sentinels and cluster nodes seem to name these proxies.
pub struct Network {
    pub url: String,
    proxies: Arc<[Proxy]>,
    state: Arc<State>,
}

#[derive(Default)]
struct State {
    /// The port of each server, and that of its proxy.
    ports: Mutex<Vec<(u16, u16)>>,
    hook: Mutex<Option<Hook>>,
}

impl Network {
    /// Leads to the servers of `url`, which have these ports.
    pub fn to(url: &str, ports: &[u16]) -> Self {
        allow_many_files();
        let (mut url, state) = (url.to_owned(), Arc::<State>::default());
        let mut proxies = Vec::new();
        for &port in ports {
            let own = state.clone();
            let proxy = Proxy::editing(port, move |piece| own.edit(piece));
            url = url.replace(&format!(":{port}"), &format!(":{}", proxy.port()));
            state.ports.lock().unwrap().push((port, proxy.port()));
            proxies.push(proxy);
        }
        Self { url, proxies: proxies.into(), state }
    }

    /// Holds back data and the end of connections, as TCP does while packets are lost.
    pub fn silence(&self, silence: Silence) {
        for proxy in self.proxies.iter() {
            proxy.hold_back(silence);
        }
    }

    pub fn mend(&self) {
        self.silence(&[]);
    }

    /// Calls `hook` with each piece of data. The piece goes on when the call returns.
    pub fn on_data(&self, hook: impl Fn(Direction, &str) + Send + Sync + 'static) {
        *self.state.hook.lock().unwrap() = Some(Arc::new(hook));
    }

    /// Falls silent in both directions just before the first piece that `is_first` accepts.
    pub fn silence_at(&self, is_first: impl Fn(Direction, &str) -> bool + Send + Sync + 'static) {
        let (proxies, state) = (self.proxies.clone(), self.state.clone());
        self.on_data(move |direction, text| {
            if is_first(direction, text) {
                *state.hook.lock().unwrap() = None;
                for proxy in proxies.iter() {
                    proxy.hold();
                }
            }
        });
    }

    pub fn is_silent(&self) -> bool {
        self.proxies.iter().all(Proxy::is_holding)
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        *self.state.hook.lock().unwrap() = None;
        self.mend();
    }
}

impl State {
    fn edit(&self, piece: &mut Piece) {
        let hook = self.hook.lock().unwrap().clone();
        if let Some(hook) = hook {
            hook(piece.direction, &piece.text());
        }
        let as_string = |port: u16| format!("${}\r\n{port}\r\n", port.to_string().len());
        for &(port, proxy) in self.ports.lock().unwrap().iter() {
            piece.replace(&as_string(port), &as_string(proxy));
            piece.replace(&format!("\n:{port}\r\n"), &format!("\n:{proxy}\r\n"));
        }
    }
}

/// Dozens of networks need more than the usual 1,024 descriptors.
fn allow_many_files() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: the calls only use a local structure.
    unsafe {
        assert_eq!(libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit), 0);
        limit.rlim_cur = limit.rlim_cur.max(limit.rlim_max.min(16_384));
        assert_eq!(libc::setrlimit(libc::RLIMIT_NOFILE, &limit), 0);
    }
}
