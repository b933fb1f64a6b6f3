//! The task that moves posted records into the intake, in call order, as capacity becomes free.

use super::{Producer, fitting, outcome::closed, waiting_post::Refusal};
use tokio::task::coop::consume_budget;

/// Runs while posts are queued, and keeps the producer open even if the application has dropped it.
pub(super) struct PostWorker {
    producer: Producer,
    is_done: bool,
}

impl PostWorker {
    pub fn new(producer: Producer) -> Self {
        PostWorker { producer, is_done: false }
    }

    pub async fn run(mut self) {
        let shared = self.producer.shared().clone();
        while let Some(post) = shared.flow.first_post() {
            match shared.flow.room_for(&post).await {
                Ok(permit) => {
                    if !shared.intake().takes_every_key() {
                        // If the refresh fails, routing fails below.
                        let _ = shared.refresh_shards().await;
                    }
                    if let Some((check, doubt)) = shared.settings.check.as_ref().zip(post.doubt) {
                        check.refresh(doubt).await;
                    }
                    // No await from here until the ticket is notified.
                    if let Some((mut part, slot)) = shared.flow.take_post(&post) {
                        if let Err(error) = self.producer.fit_part(&mut part) {
                            let telling = shared.intake().telling();
                            drop((permit, slot));
                            post.ticket.hand_over(post.number);
                            shared.refuse(fitting::refusal(part, &error), &telling);
                            continue;
                        }
                        match self.producer.hand_over_part(part, permit) {
                            None => {
                                drop(slot);
                                post.ticket.hand_over(post.number);
                            }
                            Some(part) => {
                                let (error, telling) = (shared.named(closed()), shared.intake().telling());
                                shared.refuse(vec![Refusal::new(part, &error)], &telling);
                                post.ticket.notify(Err(error));
                            }
                        }
                    }
                }
                Err(error) => {
                    let telling = shared.intake().telling();
                    let numbers = post.ticket.numbers.clone();
                    shared.refuse(shared.flow.take_back(numbers, &shared.named(error)), &telling);
                }
            }
            consume_budget().await;
        }
        self.is_done = true;
    }
}

impl Drop for PostWorker {
    /// Rejects the remaining posts on runtime shutdown.
    fn drop(&mut self) {
        if !self.is_done {
            let shared = self.producer.shared();
            let telling = shared.intake().telling();
            shared.refuse(shared.flow.give_up_posts(&shared.named(closed())), &telling);
        }
    }
}
