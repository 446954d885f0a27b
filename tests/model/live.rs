//! The check that every acquire can end from every state.

/// The steps between states that are not failures. Each state has a number. The states are added in
/// order, and so are their edges, which may follow later.
#[derive(Default)]
pub struct Graph {
    /// For each state, the end of its part of `targets`.
    ends: Vec<u64>,
    targets: Vec<u32>,
    done: Vec<bool>,
}

impl Graph {
    pub fn edge(&mut self, target: u32) {
        self.targets.push(target);
    }

    /// Adds a state with this number of edges.
    pub fn state(&mut self, edges: usize, done: bool) {
        let start = self.ends.last().copied().unwrap_or(0);
        self.ends.push(start + edges as u64);
        self.done.push(done);
    }

    /// Returns the first state from which no final state can be reached. If the search was cut
    /// short, some states have no edges yet. They count as final.
    ///
    /// Most edges lead to a higher number. So one pass from the last state to the first one settles
    /// almost all states, and reads the edges in their order in memory.
    pub fn first_stuck(&self, states: usize) -> Option<u32> {
        let mut reaches = vec![true; states];
        let mut open: Vec<u32> = (0..self.ends.len() as u32).rev().collect();
        open.retain(|at| !self.done[*at as usize]);
        for at in &open {
            reaches[*at as usize] = false;
        }
        loop {
            let before = open.len();
            open.retain(|at| {
                let found = self.targets_of(*at as usize).iter().any(|to| reaches[*to as usize]);
                reaches[*at as usize] = found;
                !found
            });
            if open.len() == before {
                return open.last().copied();
            }
        }
    }

    fn targets_of(&self, state: usize) -> &[u32] {
        let start = state.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.targets[start as usize..self.ends[state] as usize]
    }
}

#[test]
fn the_first_state_without_a_way_to_the_end_is_found() {
    let mut graph = Graph::default();
    for (targets, done) in [(vec![1, 2], false), (vec![3], false), (vec![2], false), (vec![], true)]
    {
        graph.state(targets.len(), done);
        for target in targets {
            graph.edge(target);
        }
    }
    assert_eq!(graph.first_stuck(4), Some(2));
    let mut cut = Graph::default();
    cut.state(1, false);
    cut.edge(1);
    assert_eq!(cut.first_stuck(2), None);
}
