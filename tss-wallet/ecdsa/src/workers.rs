//! Lets the caller spread a round's work over threads. No result depends on the order in which jobs run.

/// A piece of work that is independent of the others in its list.
pub type Job<'a> = Box<dyn FnOnce() + Send + 'a>;

/// Runs jobs. They leave copies of secrets on the stack, which a thread that lives on should wipe.
pub trait Workers: Sync {
    /// Returns when every job has run. A job may call this again.
    fn run(&self, jobs: Vec<Job<'_>>);
}

/// Runs every job on the calling thread.
#[derive(Debug, Clone, Copy)]
pub struct Sequential;

impl Workers for Sequential {
    fn run(&self, jobs: Vec<Job<'_>>) {
        jobs.into_iter().for_each(|job| job());
    }
}

/// Applies `work` to each input, and returns the results in the same order.
pub(crate) fn map<T: Send, R: Send>(
    workers: &dyn Workers,
    inputs: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let mut slots: Vec<(Option<T>, Option<R>)> = inputs.into_iter().map(|input| (Some(input), None)).collect();
    let work = &work;
    workers.run(slots.iter_mut().map(|slot| Box::new(move || slot.1 = slot.0.take().map(work)) as Job<'_>).collect());
    slots.into_iter().map(|(_, result)| result.expect("the workers have skipped a job")).collect()
}
