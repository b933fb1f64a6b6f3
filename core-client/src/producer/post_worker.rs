//! The task that hands over posted records, in the order of the calls and each part as soon as there is room for it.

use super::{Producer, outcome::closed, waiting_post::Refusal};
use tokio::task::coop::consume_budget;

/// Works while posts wait. Until then the producer stays open, whether or not the application has dropped it.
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
                        // Whether it helps shows below.
                        let _ = shared.refresh_shards().await;
                    }
                    // From here on nothing is awaited until the ticket is told.
                    if let Some((part, turn)) = shared.flow.take_post(&post) {
                        match self.producer.hand_over_part(part, permit) {
                            None => {
                                drop(turn);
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
    /// Refuses what is left when the runtime ends.
    fn drop(&mut self) {
        if !self.is_done {
            let shared = self.producer.shared();
            let telling = shared.intake().telling();
            shared.refuse(shared.flow.give_up_posts(&shared.named(closed())), &telling);
        }
    }
}
