//! What fails when one rule is left out. The steps are those of `Setup::try_everything`.

/// The steps that fail, by status. With `anything`, the refused step differs from run to run.
pub const WITHOUT_A_RULE: &str = r"
| without | does not work | may be left out |
| --- | --- | --- |
| `&jobs*` | PL_DENIED: exclusive, shared, hand-over, late, events, verify, token, probe, reap, reap_silent, pattern | no |
| `+subscribe` | PL_DENIED: exclusive, shared, hand-over, late, events, verify, token, probe, reap, reap_silent, pattern | no |
| `+pubsub\|numsub` | PL_DENIED: exclusive, shared, hand-over, late, events, verify, token, probe, reap, reap_silent, pattern | no |
| `+client\|setname` | nothing | with `+exists`, if no waiter has to get past a silent holder of this user |
| `+publish` | PL_DENIED: hand-over, late, probe, reap, reap_silent, pattern; PL_LOST: verify | no |
| `+unsubscribe` | anything | no |
| `+hello` | nothing | from Redis 6.2.2 on. Older servers then [hide their role](managed.md#replicas) |
| `+client\|list` | PL_TIMEOUT: reap; PL_DENIED: reap_silent | if no waiter has to get past a silent holder |
| `+client\|kill` | PL_TIMEOUT: reap | if no waiter has to get past a silent holder |
| `+eval` | PL_DENIED: token; PL_TIMEOUT: pattern | without fencing, if there are no pattern subscribers; crowds are slower |
| `+incr` | PL_DENIED: token | without fencing; crowds of writers are slower |
| `+time` | PL_DENIED: token | without fencing |
| `+get` | PL_DENIED: token | without fencing |
| `+set` | PL_DENIED: token | without fencing |
| `+expire` | nothing | yes; the counter of tickets then stays on the server |
| `+exists` | nothing | unless a holder has [`reconnect`](reconnect.md): waiters then pass it while it is away |
| `+hgetall` | nothing | unless a holder has `reconnect`: observers then miss it while it is away |
| `~jobs*-lock-hold*` | nothing | as the two above |
| `~jobs*-fence` | PL_DENIED: token | without fencing |
| `~jobs*-lock-line` | nothing | yes; crowds of writers are slower |
| `~jobs*-lock-turn` | nothing | yes; portalocker 4 may not get the lock beside a large crowd of portalock clients |
";

/// The words that an error has, by status.
pub const MESSAGES: &str = r"
| status | words | what was refused |
| --- | --- | --- |
| `PL_DENIED` | has no permissions to run the | a command, which the server names |
| `PL_DENIED` | the server refuses the fencing token | a command or the key of that script |
| `PL_DENIED` | permissions to access | a channel or a key; the other words depend on the version |
| `PL_DENIED` | does not let this user list connections | `pl_reap_silent` without `CLIENT LIST` |
| `PL_LOST` | the lock was lost: the server says: NOPERM | a health check, or the answer to a ping |
| `PL_TIMEOUT` | some clients of the lock do not answer, and the server refuses a command that needs the ACL rule | reaping, or the exact count. The rule and the server's words follow |
";
