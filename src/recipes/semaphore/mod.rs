//! Semaphores. Start with [`recipe`]. [`places`] is the kind for job queues.

mod census;
mod gathering;
mod lookout;
mod places;
mod recipe;
mod turn;
