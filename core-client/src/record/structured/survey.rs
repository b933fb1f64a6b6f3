//! [`Survey`]: what the serialiser learns about the application's type.
//!
//! One value cannot show that a type stores all values unchanged: zero survives a multiplication, and equal fields
//! survive an exchange. So this looks at how the type serialises, and not at the result. A false alarm only costs time.

use super::{
    findings::{Findings, is_known},
    labels::without_pointers,
};
use std::{collections::BTreeSet, hint::black_box, ptr};

/// The observations of one serialisation.
#[derive(Debug)]
pub(super) struct Survey {
    /// A stack address between the frames of the caller and those of the serialisation.
    boundary: usize,
    /// Whether the current value is of an application's type, and has not begun as a derived implementation does.
    is_undecided: bool,
    /// Whether the application's code has produced a value.
    is_computed: bool,
    /// Types, each with two fields that it has written in succession.
    neighbours: BTreeSet<[&'static str; 3]>,
}

impl Survey {
    /// `boundary` must lie in a stack frame that is deeper than the value's, and above those that serialise it.
    pub fn new(boundary: &u8) -> Self {
        let boundary = ptr::from_ref(boundary).addr();
        Survey { boundary, is_undecided: false, is_computed: false, neighbours: BTreeSet::new() }
    }

    /// Records a value at `address`, which is a part of a value of the type `owner`.
    ///
    /// A derived implementation passes references to its fields. `serialize_with`, `into` and conversions in a
    /// hand-written implementation pass temporaries, which lie in the stack frames of the serialisation.
    #[cold]
    #[inline(never)]
    pub fn note_value(&mut self, owner: &str, rust_type: &str, address: usize) {
        let local = 0_u8;
        let here = ptr::from_ref(black_box(&local)).addr();
        let is_temporary = (here.min(self.boundary)..here.max(self.boundary)).contains(&address);
        self.is_computed |= self.is_undecided
            || rust_type.contains("::__SerializeWith")
            || (is_temporary && !is_known(without_pointers(owner)));
        self.is_undecided = !is_known(without_pointers(rust_type));
    }

    /// Records that the current value is a struct or a variant.
    pub fn note_derived(&mut self) {
        self.is_undecided = false;
    }

    /// Records two successive fields of a struct or a variant.
    #[cold]
    pub fn note_neighbours(&mut self, owner: &'static str, first: &'static str, second: &'static str) {
        let owner = without_pointers(owner);
        if !is_known(owner) {
            self.neighbours.insert([owner, first, second]);
        }
    }

    /// Returns whether each field was written as it is, under the name by which it is read.
    pub fn is_plain(&self, read: &Findings) -> bool {
        !self.is_computed
            && !self.is_undecided
            && self.neighbours.iter().all(|[owner, first, second]| read.declares(owner, first, second))
    }
}
