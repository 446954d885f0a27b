//! Lets all locks of a client wait for one answer to a question that blocks. After a failure they all have the same question,
//! and would otherwise need a thread and a connection each.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::base::error::Result;
use crate::base::mutex::lock;
use crate::base::threads::spawn_finder;

/// The least time from one asking of a question to the next.
const SPACING: Duration = Duration::from_millis(25);
/// A thread that has no answer after this time may hang in the system's resolver, so later callers start another one.
const STUCK: Duration = Duration::from_secs(1);
/// The most threads for one question.
const THREADS: usize = 4;

type Caller<A> = Box<dyn FnOnce(Result<A>) + Send>;

/// The questions `Q` that threads are asking, and the callers that wait for their answers `A`.
pub(super) struct SharedQuestions<Q, A> {
    all: Arc<Mutex<Vec<Asking<Q, A>>>>,
    spacing: Duration,
}

/// The work of one thread.
struct Asking<Q, A> {
    /// The thread knows its entry by this pointer.
    question: Arc<Q>,
    since: Instant,
    callers: Vec<Caller<A>>,
}

impl<Q, A> Default for SharedQuestions<Q, A> {
    fn default() -> Self {
        Self { all: Arc::default(), spacing: SPACING }
    }
}

impl<Q: PartialEq + Send + Sync + 'static, A: Clone + 'static> SharedQuestions<Q, A> {
    /// Asks again as soon as there is a new caller.
    pub(super) fn without_spacing() -> Self {
        Self { spacing: Duration::ZERO, ..Self::default() }
    }

    /// Passes the next answer to `then`, which must not block. `ask` is used only if no thread has this question yet.
    pub(super) fn share(
        &self,
        question: Q,
        ask: impl Fn() -> Result<A> + Send + 'static,
        then: impl FnOnce(Result<A>) + Send + 'static,
    ) {
        let mut all = lock(&self.all);
        let threads = all.iter().filter(|asking| *asking.question == question).count();
        if let Some(asking) = all
            .iter_mut()
            .filter(|asking| *asking.question == question)
            .max_by_key(|asking| asking.since)
            && (asking.since.elapsed() < STUCK || threads == THREADS)
        {
            return asking.callers.push(Box::new(then));
        }
        let question = Arc::new(question);
        let (own, served) =
            (Self { all: self.all.clone(), spacing: self.spacing }, question.clone());
        match spawn_finder("portalock-look", "look the host up", move || own.serve(&served, ask)) {
            Ok(()) => {
                all.push(Asking { question, since: Instant::now(), callers: vec![Box::new(then)] })
            }
            Err(error) => {
                drop(all);
                then(Err(error));
            }
        }
    }

    /// Asks again and again, until no caller is left.
    fn serve(&self, question: &Arc<Q>, ask: impl Fn() -> Result<A>) {
        let is_own = |asking: &Asking<Q, A>| Arc::ptr_eq(&asking.question, question);
        loop {
            let (asked, answer) = (Instant::now(), ask());
            let callers = lock(&self.all).iter_mut().find(|asking| is_own(asking)).map(|asking| {
                asking.since = Instant::now();
                std::mem::take(&mut asking.callers)
            });
            for caller in callers.unwrap_or_default() {
                caller(answer.clone());
            }
            std::thread::sleep(self.spacing.saturating_sub(asked.elapsed()));
            let mut all = lock(&self.all);
            if let Some(at) =
                all.iter().position(|asking| is_own(asking) && asking.callers.is_empty())
            {
                all.remove(at);
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, channel};

    use super::*;

    const LONG: Duration = Duration::from_secs(30);

    /// Returns the way to answer the caller's own thread, which is closed if it has none, and the caller's answer.
    fn call(questions: &SharedQuestions<char, u8>, question: char) -> (Sender<u8>, Receiver<u8>) {
        let ((server, replies), (caller, answer)) = (channel(), channel());
        let ask = move || Ok(replies.recv().unwrap_or_default());
        questions.share(question, ask, move |answer| _ = caller.send(answer.unwrap()));
        (server, answer)
    }

    fn set_since(questions: &SharedQuestions<char, u8>, since: Instant) {
        lock(&questions.all).iter_mut().for_each(|asking| asking.since = since);
    }

    #[test]
    fn callers_share_the_answer_only_to_the_same_question() {
        let questions = SharedQuestions::default();
        let (server, first) = call(&questions, 'a');
        set_since(&questions, Instant::now() + LONG);
        let (unused, second) = call(&questions, 'a');
        let (other_server, other) = call(&questions, 'b');
        assert!(unused.send(9).is_err());
        other_server.send(2).unwrap();
        assert_eq!(other.recv_timeout(LONG), Ok(2));
        server.send(1).unwrap();
        assert_eq!([first, second].map(|answer| answer.recv_timeout(LONG)), [Ok(1), Ok(1)]);

        let (new_server, later) = call(&questions, 'a');
        new_server.send(3).or_else(|_| server.send(3)).unwrap();
        assert_eq!(later.recv_timeout(LONG), Ok(3));
    }

    #[test]
    fn a_question_that_hangs_gets_a_few_more_threads() {
        let questions = SharedQuestions::default();
        let call_late = |_| {
            set_since(&questions, Instant::now() - STUCK);
            call(&questions, 'a')
        };
        let calls: Vec<_> = (0..20).map(call_late).collect();
        assert_eq!(calls.iter().filter(|(server, _)| server.send(1).is_ok()).count(), THREADS);
        assert!(calls.iter().all(|(_, answer)| answer.recv_timeout(LONG) == Ok(1)));
    }
}
