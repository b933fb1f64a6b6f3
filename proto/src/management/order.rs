//! The words for the order of a subscription, in options and in metadata.

use super::{Order, QueueSettings};

impl Order {
    /// Returns `key` or `none`, unless the order is unspecified.
    pub fn word(self) -> Option<&'static str> {
        match self {
            Order::Unspecified => None,
            Order::Key => Some("key"),
            Order::None => Some("none"),
        }
    }

    /// Parses `key` or `none`.
    pub fn from_word(word: &str) -> Option<Order> {
        [Order::Key, Order::None].into_iter().find(|order| order.word() == Some(word))
    }
}

impl QueueSettings {
    /// Returns the order. For a node of 1.0, which states none, it is the order that later nodes would apply.
    pub fn effective_order(&self) -> Order {
        match self.order() {
            Order::Unspecified if self.shared && !self.strict_order => Order::None,
            Order::Unspecified => Order::Key,
            order => order,
        }
    }
}
