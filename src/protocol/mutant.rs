//! Known faults of the protocol. Tests switch them on to show that the explorer or the simulator finds them.

/// One fault: a shortcut that looks correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Mutant {
    /// Takes the lock before all counted members have answered.
    PromoteUnresolved,
    /// Answers a ping without recording the sender.
    ForgetAsker,
    /// Records the sender of a ping too late, so that the record replaces a newer pong.
    PingOverwritesPong,
    /// Keeps members in the roster that were seen only before the echo of the own ping.
    KeepGhosts,
    /// Repeats an unresolved ping only when the count has fallen.
    AskOnlyWhenFewer,
    /// Never checks whether the members ahead still answer.
    NeverRecheck,
    /// Takes the late count of an earlier ping's receivers for that of the latest ping.
    TakeOldCount,
    /// Expects as many answers as `PUBSUB NUMSUB` counts, and not as many as clients received the ping.
    ExpectMembers,
    /// Does not answer pings after sending the `UNSUBSCRIBE`.
    LeaveInSilence,
    /// Counts answers to an earlier ping, which come before the echo of the latest one.
    TakeOldPongs,
    /// Counts answers that come before the echo. No member has received the ping by then.
    TakeEarlyPongs,
    /// Empties the roster at every echo, and not only at the first.
    TakeSecondEcho,
    /// Takes the lock on a count of one, although a ping has come since the subscription.
    AloneDespitePing,
    /// Lets readers overtake waiting writers.
    ReadersBarge,
    /// Tells foreign members that this member waits, even if another member holds.
    PendingToForeign,
    /// Goes into the line without a call, although a seat may be free.
    EnterLineUnseen,
    /// Does not call the next waiter when it leaves.
    ForgetToCall,
    /// Never checks from the line whether a seat is still taken.
    NeverLook,
    /// Makes no liveness checks.
    NeverCheckLiveness,
    /// Waits for ever for a called waiter.
    NeverPassOver,
    /// Stays on the lock channel although others wait in the line.
    JumpLine,
    /// Keeps a ticket that calls never reach, because it is of another counter.
    IgnoreCounter,
    /// Changes its ticket without sending a call, so a call to its former ticket is lost.
    MoveUnseen,
    /// Reports a grant without a key check at the join.
    NoLookAtJoin,
    /// Makes no key check after a ping.
    NoLookAtPing,
    /// Reports a grant before the server has made the reservation.
    GrantUnreserved,
    /// Keeps the entry that it has made with the join, although it has to wait.
    KeepEarlyEntry,
    /// Leaves without removing its entry.
    KeepEntry,
    /// Lets every answer to a renewal confirm the hold.
    AnyAnswerRenews,
    /// Counts the session timeout from the arrival of the answer to a renewal.
    RenewAtArrival,
    /// Publishes `left` with its own id, although its reservation or its period stays on the server.
    LeaveAloud,
    /// Passes the lock to the next hold of its connection, although a period has begun since the last key check.
    PassInPeriod,
    /// Takes a server that cannot show its keys for one without a period.
    UnknownIsFree,
    /// Keeps the period of a job that has not started.
    KeepUnusedPeriod,
    /// Does not send a period again that was lost with its connection.
    SendPeriodOnce,
    /// Keeps a fencing token that it has drawn before it had to wait for a reservation.
    KeepEarlyToken,
    /// Waits on a silent connection until the deadline, and does not open a new one to renew the reservation.
    NeverReplace,
    /// Keeps a grant that another hold's reservation blocks, although the owner of that reservation has returned.
    IgnoreReturn,
    /// Accepts the result of a claim even if the script assumed the wrong term (one server's time as the master).
    TermUnchecked,
    /// Assumes that a server at a plain URL has been the master since it started.
    UptimeIsAge,
    /// Assumes that a node of a cluster has been a master since it started, although it has stood for election.
    ElectionForgotten,
    /// Ignores the sentinels' epoch, so a server that becomes the master a second time seems to have been it without a break.
    TermWithoutEpoch,
    /// Trusts the sentinels about how long a server has been the master, although the server has restarted since.
    RestartKeepsAge,
    /// Takes the master's age from the one sentinel that has named it longest, and not from a majority.
    OldestVoteCounts,
    /// Lets one sentinel speak for the majority.
    OneSentinelVouches,
    /// Believes a sentinel that knows of no others, although the URL names them.
    SentinelMayBeAlone,
    /// Takes two sentinels that know of no others for a majority, although the URL names five.
    ThreeSentinelsAreAll,
    /// Lets the answers of sentinels count for ever.
    VotesNeverAge,
    /// Grants after a pause, relying on answers that the sentinels gave before the pause ended.
    VotesFromPauseCount,
    /// Ignores, in `max_pause`, how long the sentinels' votes for the old master stay valid.
    MaxPauseWithoutVotes,
    /// With `max_pause`, believes one sentinel if the URL names too few.
    MaxPauseByOneSentinel,
    /// Lets a new master pause only for this member's reservation time, although another member has a longer one.
    OwnTimeOnly,
    /// Extends a new master's pause to the time that a member announces, although that member has no reservation.
    VisitorsCount,
    /// Keeps one age of the master for all addresses, although one of them may have led to another server until recently.
    OneClockForAll,
    /// Mistakes a node of a cluster that has replaced its master for one that has only loaded a data file.
    TakeoverForgotten,
    /// Takes all servers without a replication id for the same one.
    RunIdIgnored,
    /// Believes `fixed_server` at a server that has been a replica.
    PromotionIgnored,
    /// Tells an acquire that others come first, although the server has yet to say whether it pauses.
    RefuseUndecided,
    /// Keeps the session timeout of a hold, although the failover timeout from which it is derived was lowered.
    KeepLongSession,
    /// Frees the lock as soon as its hold has reached `hold_at_most`.
    ExpireWithoutGrace,
    /// Ends the pause of a lock at the release of a reader that has returned.
    ReaderEndsPause,
    /// Lets another connection remove a writer's entry at the old master too, after that writer has ended the new master's pause.
    RemoveAtOldMaster,
    /// Reports no loss at the deadline.
    NoDeadline,
    /// Counts the session timeout from the arrival of an answer.
    ConfirmAtArrival,
    /// Lets an answer confirm although the pong to an earlier ping may not have arrived.
    ConfirmDespitePing,
    /// Goes on using a connection that a waiter may have decided to reap.
    KeepReapableConnection,
    /// Closes the connection at the loss, and not after the grace.
    CloseAtLoss,
    /// Gives up the lock after the process was stopped past its deadline, although no ping has come and so nobody is reaping it.
    NoReprieve,
    /// Reaps after the waiter's own `unavailable`, whatever the member announces.
    IgnoreAnnouncement,
    /// Reaps after the announced time, as if all clocks had the same speed.
    IgnoreDrift,
    /// Reaps a shared connection that was not on the lock channel at the ping.
    ReapAbsent,
    /// Leaves no note about a silent member for later waiters.
    NeverNote,
    /// Fails a try at a crowded lock as soon as the lock channel has a subscriber, without asking whether that one holds.
    RefuseByCount,
    /// Does not remove the note that calls it silent, although it is alive.
    KeepNote,
    /// Leaves the reap scan to the waiters ahead, even if the acquire ends before its own turn.
    ScanOnlyInTurn,
    /// Puts off the reap scan with each ping that it repeats because members have gone.
    PutOffScan,
    /// Lets each reader scan as if it were the only one.
    EveryReaderScans,
    /// Leaves the scan to any other reader, even to one that is about to give up.
    RelyOnAnyScan,
    /// Calls one waiter, and not two, when it gives up its seat too soon to get the lock or to reap.
    WasteSeats,
    /// Never visits the lock channel from the line.
    NeverVisit,
    /// Ends a reap scan with its acquire, although the next acquires on the shared connection have too little time for their own.
    LeaveScanUnfinished,
    /// Counts readers that hold as waiting readers, and so leaves the reap scan to them.
    RelyOnHolders,
    /// Fetches a full list at the first late answer, however much time the acquire has.
    ListAtOnce,
    /// Does not remember the ids in pings and pongs, so that every reap needs a full list.
    ForgetClientIds,
    /// Never looks in the list cache for a counted member that is not on the list.
    NeverFindMembers,
    /// Fetches a full list whenever a waiter demands one.
    ListWithoutLimit,
    /// Fetches no full list if the server accepts no further connection.
    ListOnlySeparately,
    /// Goes on with full lists from a separate connection, although that reaches another server process.
    AnyServersList,
    /// Sends all commands of a shared connection at once.
    SendWithoutWindow,
    /// Gives pongs and health checks no priority in the send queue.
    NoPriorities,
    /// Lets a pong pass the earlier commands of its own lock.
    OvertakeOwnCommands,
    /// With RESP2, spends separate round trips on each lock, and does not send the commands of several locks together.
    NoWaves,
    /// With RESP2, leaves the line without telling its id to the next waiter, which may then overtake it.
    SuccessorUntold,
    /// Takes a leave that the server has refused for done.
    IgnoreRefusedLeave,
    /// Ends a shared connection because the server has refused the leave of one lock.
    CloseAtRefusedLeave,
    /// Treats all nodes of a cluster as possibly failed when one has failed.
    DoubtAllNodes,
    /// Follows a redirect to an unknown master without waiting for a new map of the cluster's slots.
    RedirectKeepsMap,
    /// Counts a sentinel's vote only if it writes the master's address exactly as the sentinel that the client follows.
    VotesBySpelling,
    /// Does not accept a sentinel's word that the master is unchanged while DNS does not answer.
    ConfirmOnlyByDns,
    /// Keeps the open connections when a sentinel names the same master, although another server process has that name by now.
    ConfirmAnyProcess,
}

/// The fault that is switched on. Without the feature `mutants` none has an effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Mutation(pub(super) Option<Mutant>);

impl From<Option<Mutant>> for Mutation {
    fn from(mutant: Option<Mutant>) -> Self {
        Self(mutant)
    }
}

impl Mutation {
    /// Tells whether this fault is switched on.
    pub fn is(self, mutant: Mutant) -> bool {
        cfg!(feature = "mutants") && self.0 == Some(mutant)
    }
}
