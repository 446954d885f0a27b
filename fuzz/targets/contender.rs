//! Gives a contender any inputs at any time and in any order. It must not panic, it must keep the
//! rules for its outputs, and it must be able to leave.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use arbitrary::{Result, Unstructured};
use portalock::protocol::*;

/// The longest time that the options allow.
const YEAR_MS: u64 = 366 * 24 * 3600 * 1000;
/// The highest count that a server can return.
const MAX_COUNT: u64 = i64::MAX as u64;

pub fn check(data: &[u8]) {
    let _ = run(&mut Unstructured::new(data));
}

fn run(u: &mut Unstructured) -> Result<()> {
    let gives_up_at = if u.arbitrary()? { Some(span(u)?) } else { None };
    let mut contender = Contender::new(id(u)?, mode(u)?, timing(u)?).until(gives_up_at);
    if u.arbitrary()? {
        contender = contender.expecting_line();
    } else if u.ratio(1, 4)? {
        contender = contender.expecting_turn();
    }
    if u.arbitrary()? {
        contender = contender.with_clock(id(u)?);
    }
    if let Some(shared_id) = shared_id(u)? {
        contender.move_to_shared_connection(shared_id);
    }
    // A further byte would change the meaning of the stored inputs.
    if contender.id().0 % 2 == 1 {
        contender.use_two_sockets();
    }
    let mut watch = Watch::new(contender);
    watch.drain(0);
    while !u.is_empty() {
        let input = input(u, &watch)?;
        watch.move_clock(u)?;
        if matches!(input, Input::Stop(_)) && watch.offer_to_heir(u)? {
            continue;
        }
        watch.handle(input);
    }
    watch.come_to_rest();
    Ok(())
}

/// Whether `PORTALOCK_FUZZ_TRACE` is set. Then the inputs and outputs are printed.
fn is_traced() -> bool {
    static TRACED: OnceLock<bool> = OnceLock::new();
    *TRACED.get_or_init(|| std::env::var_os("PORTALOCK_FUZZ_TRACE").is_some())
}

// --- Inputs ---------------------------------------------------------------------------------------

fn mode(u: &mut Unstructured) -> Result<Mode> {
    Ok(if u.arbitrary()? { Mode::Shared } else { Mode::Exclusive })
}

/// Mostly returns one of a few ids, so that ids repeat.
fn id(u: &mut Unstructured) -> Result<HolderId> {
    Ok(HolderId(match u.arbitrary::<u8>()? {
        0 => u.arbitrary()?,
        1 => u128::MAX,
        few @ 192.. => {
            HoldTimeouts::session(Time::from_secs((few % 3).into()), Time::ZERO).announce_in(0)
        }
        few => u128::from(few % 6),
    }))
}

fn member(u: &mut Unstructured) -> Result<MemberId> {
    Ok(match u.int_in_range(0..=9u8)? {
        0 => MemberId::Legacy(u.int_in_range(0..=3)?),
        1 => MemberId::parse(u.choose(&["", "0", "zoe", "00000000000000000000000000000002x"])?),
        _ => MemberId::Hex(id(u)?),
    })
}

fn span(u: &mut Unstructured) -> Result<Time> {
    let ms = u.choose(&[1, 5, 1000, YEAR_MS, 0])?;
    Ok(Time::from_millis(if *ms > 0 { *ms } else { u.int_in_range(1..=YEAR_MS)? }))
}

fn timing(u: &mut Unstructured) -> Result<Timing> {
    let has_spare = u.arbitrary()?;
    let (count_every, ask_again, unavailable, check_interval) =
        (span(u)?, span(u)?, span(u)?, span(u)?);
    if has_spare {
        // The stored inputs have a time here that the contender does not need.
        span(u)?;
    }
    let channel_waiters = *u.choose(&[2, 0, 1, 1000])?;
    // Both flags come from one byte, so that the stored inputs keep their meaning.
    let flags: u8 = u.arbitrary()?;
    Ok(Timing {
        count_every,
        ask_again,
        unavailable,
        check_interval,
        channel_waiters,
        non_blocking: flags & 1 != 0,
        leaves_early: flags & 2 != 0,
    })
}

fn standing(u: &mut Unstructured) -> Result<Standing> {
    let state = |n| [State::Waiting, State::Held, State::Leaving][usize::from(n)];
    Ok(match u.int_in_range(0..=5u8)? {
        3 => Standing::Foreign(ForeignStanding::Exclusive),
        4 => Standing::Foreign(ForeignStanding::Shared),
        5 => Standing::Foreign(ForeignStanding::Pending { elected: u.arbitrary()? }),
        n => Standing::Queue { wants: mode(u)?, state: state(n) },
    })
}

/// Mostly returns a small number.
fn count(u: &mut Unstructured) -> Result<u64> {
    Ok(match u.arbitrary::<u8>()? {
        0 => u.int_in_range(0..=MAX_COUNT)?,
        1 => MAX_COUNT,
        few => u64::from(few % 5),
    })
}

/// Mostly returns the number of the latest ping.
fn number(u: &mut Unstructured, watch: &Watch) -> Result<u32> {
    let latest = watch.contender.ping_number();
    Ok(match u.arbitrary::<u8>()? {
        0 => u.arbitrary()?,
        few @ 1..64 => latest.wrapping_sub(u32::from(few % 4)),
        _ => latest,
    })
}

/// Mostly returns a small ticket. The server draws tickets from 1 on.
fn ticket(u: &mut Unstructured) -> Result<Ticket> {
    Ok(Ticket(match u.arbitrary::<u8>()? {
        0 => u.int_in_range(1..=MAX_COUNT)?,
        1 => MAX_COUNT,
        // A message may contain any number.
        2 => u64::MAX,
        few => u64::from(few % 6) + 1,
    }))
}

fn some_ticket(u: &mut Unstructured) -> Result<Option<Ticket>> {
    Ok(if u.ratio(1, 2)? { Some(ticket(u)?) } else { None })
}

fn audience(u: &mut Unstructured) -> Result<Audience> {
    Ok(if u.arbitrary()? { Audience::Writers } else { Audience::All })
}

fn joined(u: &mut Unstructured) -> Result<Input> {
    Ok(Input::Joined { members: count(u)?, writers: count(u)?, line: count(u)? })
}

/// Returns an input about the line, or from it.
fn of_the_line(u: &mut Unstructured) -> Result<Input> {
    Ok(match u.int_in_range(0..=8u8)? {
        0 => Input::Drawn(some_ticket(u)?),
        8 => Input::Counter(portalock::protocol::Counter {
            latest: some_ticket(u)?.unwrap_or_default(),
            waiters: u.arbitrary()?,
        }),
        7 => Input::Alive,
        2 => Input::Follows(id(u)?),
        3 => Input::Called(None),
        4 => {
            let passed = some_ticket(u)?.zip(some_ticket(u)?);
            Input::Come(Come {
                after: id(u)?,
                passed: passed.map(|(head, until)| Passed { head, until }),
            })
        }
        _ => {
            let [length, seated, members] = [count(u)?, count(u)?, count(u)?].map(|n| n as u32);
            let (head, last) = (ticket(u)?, ticket(u)?);
            let called = some_ticket(u)?.map(|first| Called { head, first, last });
            let length = (length < 1 << 22).then_some(length);
            Input::Called(Some(Front { length, seated, members, called }))
        }
    })
}

fn ping(u: &mut Unstructured, watch: &Watch) -> Result<Ping> {
    let me = &watch.contender;
    let (shared_id, ticket) = (me.shared_id(), me.ticket());
    let own = Asker::Member { id: me.id(), wants: me.wants(), shared_id, ticket };
    let (asker, token) = match u.int_in_range(0..=5u8)? {
        0 => (Asker::Observer, u.arbitrary()?),
        1 => (Asker::Foreign, u.arbitrary()?),
        2 => {
            let (id, wants) = (id(u)?, mode(u)?);
            let asker = Asker::Member {
                id,
                wants,
                shared_id: self::shared_id(u)?,
                ticket: some_ticket(u)?,
            };
            (asker, u.arbitrary::<u8>()?.into())
        }
        _ => (own, me.reply_to(number(u, watch)?)),
    };
    let named = u.ratio(1, 16)?;
    let reply_to = if named { ReplyTo::Name("elsewhere".into()) } else { ReplyTo::Token(token) };
    Ok(Ping { reply_to, asker, audience: audience(u)?, is_brief: u.arbitrary()? })
}

fn shared_id(u: &mut Unstructured) -> Result<Option<SharedConnectionId>> {
    Ok(if u.ratio(1, 3)? { Some(SharedConnectionId(u.int_in_range(0..=3)?)) } else { None })
}

fn list_members(u: &mut Unstructured) -> Result<Option<Vec<Suspect>>> {
    if u.ratio(1, 8)? {
        return Ok(None);
    }
    let mut all = Vec::new();
    for _ in 0..u.int_in_range(0..=5u8)? {
        let known_by = match u.int_in_range(0..=5u8)? {
            0 => KnownBy::Legacy,
            1 => KnownBy::SharedConnection(SharedConnectionId(u.int_in_range(0..=3)?)),
            _ => KnownBy::Member(id(u)?),
        };
        all.push(Suspect { client: u.int_in_range(0..=3)?, known_by });
    }
    Ok(Some(all))
}

fn of_suspect(u: &mut Unstructured, watch: &Watch) -> Result<Input> {
    let suspect = *u.choose(&watch.listed)?;
    Ok(if u.arbitrary()? { Input::LongSilent(suspect) } else { Input::Absent(vec![suspect]) })
}

fn input(u: &mut Unstructured, watch: &Watch) -> Result<Input> {
    Ok(match u.int_in_range(0..=18u8)? {
        0 => joined(u)?,
        1 | 2 => Input::Ping(ping(u, watch)?),
        3 | 4 => {
            let (id, shared_id, ticket) = (member(u)?, shared_id(u)?, some_ticket(u)?);
            let record = Record { id, shared_id, ticket, standing: standing(u)? };
            Input::Pong { number: number(u, watch)?, record }
        }
        5 if u.ratio(1, 8)? => Input::Event(ChannelEvent::Turn),
        5 => Input::Event(ChannelEvent::Left(id(u)?)),
        6 => Input::Asked { number: number(u, watch)?, count: Count::Exact(count(u)?) },
        7 | 8 => {
            let (receivers, members) = (count(u)?, count(u)?);
            let count = Count::Beside { receivers, members };
            Input::Asked { number: number(u, watch)?, count }
        }
        9 => Input::ExactRefused { number: number(u, watch)? },
        10 if u.ratio(1, 8)? => Input::Found,
        10 => Input::Listed(list_members(u)?),
        11 if !watch.listed.is_empty() && watch.phase == Phase::Waiting => of_suspect(u, watch)?,
        11 => Input::Healthy { number: number(u, watch)? },
        12 if u.ratio(1, 4)? => Input::TurnSeen { waiters: count(u)? },
        12 => Input::Counted { members: count(u)?, audience: audience(u)? },
        13 => Input::Timer(*u.choose(&Timer::ALL)?),
        14 => match watch.contender.next_timer() {
            Some((_, timer)) => Input::Timer(timer),
            None => joined(u)?,
        },
        15..=17 => of_the_line(u)?,
        _ => match u.int_in_range(0..=7u8)? {
            0 => Input::Stop(*u.choose(&[Stop::Release, Stop::Timeout, Stop::Cancel])?),
            1 | 2 => Input::Unsubscribed,
            3 => Input::Verify,
            _ => joined(u)?,
        },
    })
}

// --- Checks ---------------------------------------------------------------------------------------

struct Watch {
    contender: Contender,
    now: Time,
    /// The phase before the latest input. The answer to a ping depends on it.
    phase: Phase,
    granted: bool,
    over: bool,
    leaving: bool,
    counting: bool,
    gone_off: bool,
    in_line: bool,
    /// Whether an heir has taken over. It may join as a newcomer, and so go into the line again.
    has_heir: bool,
    /// Whether the latest join is a visit from the line, to which the contender has not returned
    /// yet.
    visiting: bool,
    /// The number of the latest ping.
    asked: Option<u32>,
    /// The number of the coming ping whose response channel is subscribed.
    opened: Option<u32>,
    /// The members that have said that they hold, since the echo of the latest ping.
    holders: BTreeMap<HolderId, Mode>,
    /// The members on the latest list of connections.
    listed: Vec<Suspect>,
}

impl Watch {
    fn new(contender: Contender) -> Self {
        Self {
            contender,
            now: Time::ZERO,
            phase: Phase::Joining,
            granted: false,
            over: false,
            leaving: false,
            counting: false,
            gone_off: false,
            in_line: false,
            has_heir: false,
            visiting: false,
            asked: None,
            opened: None,
            holders: BTreeMap::new(),
            listed: Vec::new(),
        }
    }

    fn move_clock(&mut self, u: &mut Unstructured) -> Result<()> {
        let due = self.contender.next_timer().map_or(self.now, |(at, _)| at);
        match u.arbitrary::<u8>()? {
            // No real clock does this, but the contender must survive it.
            0 => self.now = Time::from_millis(u.arbitrary()?),
            1..64 => self.now = self.now.max(due),
            some => self.now = self.now.saturating_add(Time::from_millis(some.into())),
        }
        Ok(())
    }

    /// Lets the next request on a shared connection take over the contender, if it may. Returns
    /// whether it has.
    fn offer_to_heir(&mut self, u: &mut Unstructured) -> Result<bool> {
        let Some(shared_id) = self.contender.shared_id() else { return Ok(false) };
        let timing = Timing { non_blocking: false, ..timing(u)? };
        let mut heir = Contender::new(id(u)?, self.contender.wants(), timing);
        heir.move_to_shared_connection(shared_id);
        let at = if u.arbitrary()? { self.now } else { Time::ZERO };
        let arrived = Arrived { at, round_trip: span(u)? };
        if !self.contender.may_leave_to(&heir, arrived) {
            return Ok(false);
        }
        if is_traced() {
            eprintln!(
                "{:?} {:?} <- heir {:?} {arrived:?}",
                self.now,
                self.contender.phase(),
                heir.id()
            );
        }
        self.contender.leave_to(&heir, arrived);
        self.has_heir = true;
        assert_eq!(self.drain(0), 0, "other members must not notice an heir");
        self.check_timers();
        Ok(true)
    }

    fn handle(&mut self, input: Input) {
        let suspects = match &input {
            Input::Listed(Some(roll)) => roll.len(),
            _ => 0,
        };
        self.phase = self.contender.phase();
        if is_traced() {
            eprintln!("{:?} {:?} <- {input:?}", self.now, self.phase);
        }
        self.note(&input);
        let was_over = self.over;
        self.contender.handle(self.now, input);
        let outputs = self.drain(suspects);
        assert!(!was_over || outputs == 0, "the contender has outputs after its end");
        self.check_timers();
    }

    fn note(&mut self, input: &Input) {
        let latest = self.contender.ping_number();
        match input {
            Input::Ping(ping) => {
                let own = ReplyTo::Token(self.contender.reply_to(latest));
                let ours =
                    matches!(ping.asker, Asker::Member { id, .. } if id == self.contender.id());
                if ours && ping.reply_to == own && !self.contender.is_resolved() {
                    self.holders.clear();
                }
            }
            Input::Pong { number, record } => self.note_record(*number == latest, record),
            Input::Event(ChannelEvent::Left(id)) => drop(self.holders.remove(id)),
            Input::Counted { .. } | Input::TurnSeen { .. } => self.counting = false,
            Input::Listed(roll) => self.listed = roll.clone().unwrap_or_default(),
            Input::Unsubscribed => self.leaving = false,
            _ => {}
        }
    }

    fn note_record(&mut self, is_current: bool, record: &Record) {
        let MemberId::Hex(id) = record.id else { return };
        match record.standing {
            Standing::Queue { state: State::Leaving, .. } => drop(self.holders.remove(&id)),
            Standing::Queue { wants, state: State::Held }
                if is_current && self.contender.phase() == Phase::Waiting =>
            {
                self.holders.entry(id).or_insert(wants);
            }
            _ => {}
        }
    }

    fn drain(&mut self, suspects: usize) -> usize {
        let mut outputs = 0;
        while let Some(output) = self.contender.next_output() {
            outputs += 1;
            if is_traced() {
                eprintln!("    -> {output:?}");
            }
            assert!(!self.over, "{output:?} comes after the end of the contender");
            self.check(output);
        }
        assert!(outputs <= 12 + suspects, "{outputs} outputs of one input");
        outputs
    }

    fn check(&mut self, output: Output) {
        let phase = self.contender.phase();
        match output {
            Output::Join { number, line, .. } => {
                assert!(
                    self.asked.is_none_or(|asked| asked < number),
                    "the number of a ping must not repeat"
                );
                self.holders.clear();
                assert!(!self.leaving);
                assert_eq!(std::mem::take(&mut self.in_line), line == LineAtJoin::Leave);
                self.visiting = line == LineAtJoin::Keep;
                self.opened = Some(number);
            }
            Output::TellSuccessor => assert!(self.in_line),
            Output::OpenResponse(number) => {
                assert_eq!(
                    Some(number),
                    self.asked.map(|asked| asked + 1),
                    "the numbers of the pings must rise by one"
                );
                self.opened = Some(number);
            }
            Output::Ask { number, .. } => {
                assert_eq!(self.opened.take(), Some(number), "a ping needs its response channel");
                self.asked = Some(number);
            }
            Output::Count(_) | Output::LookForTurn => {
                assert!(
                    !self.counting,
                    "the contender asks for a count while another one is under way"
                );
                self.counting = true;
            }
            Output::Reap(suspect) => {
                assert!(self.listed.contains(&suspect), "{suspect:?} is not on the latest list");
                assert_ne!(
                    suspect.known_by,
                    KnownBy::Member(self.contender.id()),
                    "the contender ends itself"
                );
                let own = self.contender.shared_id().map(KnownBy::SharedConnection);
                assert_ne!(
                    Some(suspect.known_by),
                    own,
                    "the contender ends its own shared connection"
                );
            }
            Output::Pong { answer, .. } => self.check_answer(answer),
            Output::Granted => {
                assert!(!self.granted, "the lock must be granted only once");
                assert!(!self.visiting, "a visitor must not overtake the line");
                self.granted = true;
                let wants = self.contender.wants();
                let blocks = |held: &Mode| !held.admits(wants);
                assert!(
                    !self.holders.values().any(blocks),
                    "the lock is granted while {:?} hold it",
                    self.holders
                );
            }
            Output::Leave { .. } | Output::LeaveForLine { .. } => {
                assert!(!self.leaving, "the contender must leave only once");
                self.leaving = true;
                if let Output::LeaveForLine { keeps_line, .. } = output {
                    assert_eq!(keeps_line, self.visiting, "only a visitor has a place to keep");
                    self.in_line |= keeps_line;
                }
                self.holders.clear();
            }
            Output::DrawTicket => {
                assert_eq!(
                    self.contender.ticket(),
                    None,
                    "the contender must draw only one ticket"
                );
                assert_eq!(
                    self.contender.wants(),
                    Mode::Exclusive,
                    "readers must not go into the line"
                );
            }
            Output::EnterLine => {
                let returns = std::mem::take(&mut self.visiting);
                assert!(
                    !self.gone_off || returns || self.has_heir,
                    "only a visitor or an heir may go into the line again"
                );
                assert!(!self.leaving && self.contender.ticket().is_some());
                self.gone_off = true;
                self.in_line = true;
            }
            Output::MoveInLine { from } => {
                assert!(self.in_line && self.contender.ticket().is_some_and(|own| own < from));
            }
            Output::LeaveLine { confirm } | Output::DropSeat { confirm } => {
                let was_in_line = std::mem::take(&mut self.in_line);
                assert_eq!(was_in_line, matches!(output, Output::LeaveLine { .. }));
                let waits = !self.leaving && phase == Phase::Leaving;
                assert_eq!(confirm, waits, "leaving needs exactly one confirmation");
                self.leaving |= confirm;
            }
            Output::Call(Call { count, .. }) => {
                assert!(count <= 256);
                assert_eq!(self.contender.wants(), Mode::Exclusive, "readers must not call");
            }
            Output::TakeSeat => assert_eq!(self.contender.wants(), Mode::Exclusive),
            Output::AskAlive { .. } => assert!(self.in_line),
            Output::Verify { .. } | Output::Verified { .. } => {
                assert_eq!(phase, Phase::Held);
            }
            Output::BackOff { until } => {
                assert!(matches!(phase, Phase::Held | Phase::BackingOff) && until >= self.now);
            }
            Output::CheckPresence(watched) => assert!(watched.iter().all(|one| one.id().is_some())),
            Output::Note { suspect, limit } => assert!(suspect.announced().unwrap() <= limit),
            Output::Gone | Output::Broken(_) => self.over = true,
            Output::OfferTurn => assert_eq!(phase, Phase::Held),
            Output::ListMembers
            | Output::FindMembers
            | Output::Queued { .. }
            | Output::Unqueued
            | Output::AskHolder(_)
            | Output::StopAskingHolder(_)
            | Output::MetCrowd(_)
            | Output::MetLine(_) => {}
        }
        assert_eq!(self.over, phase == Phase::Gone && self.over);
    }

    /// Checks the answer to a ping. It must not say that the lock is free while the contender holds
    /// it. To a queue member, a waiter must not say that it holds.
    fn check_answer(&self, answer: PongState) {
        let me = &self.contender;
        let (state, holds) = match self.phase {
            Phase::Held => (State::Held, Some(me.wants())),
            Phase::Joining | Phase::Waiting => (State::Waiting, None),
            Phase::InLine => (State::Waiting, None),
            _ => (State::Leaving, self.granted.then_some(me.wants())),
        };
        assert_eq!(answer.state, state);
        let to_foreign = answer.elected.is_none() || answer.elected == Some(true);
        assert!(answer.holds == holds || to_foreign, "{answer:?}");
    }

    fn check_timers(&self) {
        let me = &self.contender;
        assert_eq!(self.over, me.phase() == Phase::Gone);
        let due = Timer::ALL.into_iter().filter_map(|timer| me.due(timer)).min();
        assert_eq!(me.next_timer().map(|(at, _)| at), due);
        let has_timers = [Phase::Waiting, Phase::InLine, Phase::BackedOff, Phase::Held];
        if !has_timers.contains(&me.phase()) {
            assert_eq!(
                due, None,
                "no timer may be set while the contender only waits for the server"
            );
        }
    }

    /// Checks that the contender can end, whatever has happened. Timers without an answer must not
    /// fire for ever at the same time. A contender that wants to leave must be able to leave.
    fn come_to_rest(mut self) {
        let mut at_once = 0;
        for _ in 0..64 {
            let Some((at, timer)) = self.contender.next_timer() else { break };
            at_once = if at > self.now { 0 } else { at_once + 1 };
            assert!(
                at_once < 16,
                "{timer:?} and other timers fire again and again at the same time"
            );
            self.now = self.now.max(at);
            self.handle(Input::Timer(timer));
        }
        self.handle(Input::Stop(Stop::Release));
        if self.contender.phase() == Phase::Leaving {
            self.handle(Input::Unsubscribed);
        }
        assert!(self.over, "the contender does not leave");
    }
}
