"""Runs the comparison on the rustdoc JSON of small crates."""

from __future__ import annotations

import subprocess
import tempfile
import unittest
from pathlib import Path

import allow_list
from additions import find_additions
from compare import find_breaks
from workspace import Workspace

RUSTDOC = [str(Path(__file__).with_name("rustdoc.sh")), "-Zunstable-options", "--output-format=json"]


def document(app: str, base: str = "", app_name: str = "app") -> Workspace:
    """Documents the crate `app` and its dependency `base`."""
    with tempfile.TemporaryDirectory() as folder:

        def run(command: list[str], name: str, source: str) -> None:
            options = ["--edition=2024", "--crate-type=lib", "--cap-lints=allow", f"--crate-name={name}", "-"]
            subprocess.run([*command, *options], input=source, text=True, cwd=folder, check=True)

        rustdoc = [*RUSTDOC, "--document-hidden-items", "--out-dir=."]
        run(["rustc", "--emit=metadata"], "base", base)
        run(rustdoc, "base", base)
        run([*rustdoc, "--extern=base=libbase.rmeta"], app_name, app)
        return Workspace(Path(folder))


class Additions(unittest.TestCase):
    def test_new_internals_must_be_hidden_and_new_types_must_be_able_to_grow(self) -> None:
        old = document(
            "pub mod node { pub struct Node(()); } pub use base::Log;", "pub struct Log(());", "hstream_server"
        )
        new = document(
            """
            pub mod node { pub struct Node(()); impl Node { pub fn port(&self) {} } }
            pub mod local_cluster {
                pub struct Plan { pub nodes: u32 }
                pub enum Fault { Kill }
                pub struct Handle { nodes: u32 }
                #[non_exhaustive] pub enum State { Up }
            }
            pub use base::Log;""",
            """
            pub struct Log(());
            impl Log { pub fn trim(&self) {} #[doc(hidden)] pub fn sync(&self) {} }
            pub fn open() {}
            #[doc(hidden)] pub mod internal { pub struct Lane { pub id: u32 } }""",
            "hstream_server",
        )
        expected = [
            "base::Log::trim: new public internal",
            "base::open: new public internal",
            "hstream_server::local_cluster::Fault: new type that cannot grow",
            "hstream_server::local_cluster::Plan: new type that cannot grow",
        ]
        self.assertEqual([str(found) for found in find_additions(old, new)], expected)


class Compare(unittest.TestCase):
    def assert_breaks(self, old: Workspace, new: Workspace, *expected: str) -> None:
        self.assertCountEqual([str(found) for found in find_breaks(old, new)], expected)

    def test_items_may_move_to_another_crate_under_another_name(self) -> None:
        old = document("""
            pub mod log {
                #[derive(Clone)] pub struct Figures<T> { pub size: T }
                impl<T> Figures<T> { pub fn merge<I: Iterator<Item = Self>>(&self, _: I) -> Self { todo!() } }
                pub struct Id(pub u64);
                pub fn read(_: Id) -> Result<Figures<u8>, String> { todo!() }
            }""")
        new = document(
            """
            pub use base as log;""",
            """
            mod private {
                #[derive(Clone)] pub struct Stats<S> { pub size: S }
                impl<S> Stats<S> { pub fn merge<J>(&self, _: J) -> Stats<S> where J: Iterator<Item = Self> { todo!() } }
                pub struct LogId(pub u64);
            }
            pub use private::*;
            #[doc(hidden)] #[deprecated] pub type Figures<T> = Stats<T>;
            #[doc(hidden)] #[deprecated] pub use LogId as Id;
            type Outcome<T, E = String> = Result<T, E>;
            pub fn read(_: LogId) -> Outcome<Stats<u8>> { todo!() }""",
        )
        self.assert_breaks(old, new)

    def test_a_removal_is_reported_under_each_crate_that_exported_the_item(self) -> None:
        self.assert_breaks(
            document("pub mod store { pub use base::*; }", "pub fn open() {} pub fn close() {}"),
            document("pub mod store { pub use base::*; }", "pub fn open() {}"),
            "app::store::close: missing",
            "base::close: missing",
        )

    def test_hidden_items_are_api_only_if_deprecated(self) -> None:
        old = document("""
            #[doc(hidden)] pub mod internal { pub struct Probe; }
            #[doc(hidden)] #[deprecated] pub fn old() {}""")
        self.assert_breaks(old, document(""), "app::old: missing")

    def test_changes_to_structs_and_enums(self) -> None:
        old = document("""
            pub struct Open { pub a: u8, pub b: u8 }
            pub struct Closed { pub a: u8, b: u8 }
            pub struct Sealed { pub a: u8 }
            pub struct Id(pub u8);
            pub enum Mode { A, B(u8), C }
            #[non_exhaustive] pub enum Error { A }""")
        new = document("""
            pub struct Open { pub a: u16, pub c: u8 }
            pub struct Closed { pub a: u8, b: u8, pub c: u8 }
            pub struct Sealed { pub a: u8, b: u8 }
            pub struct LogId(pub u8);
            pub type Id = LogId;
            pub enum Mode { A, B(i8), D }
            #[non_exhaustive] pub enum Error { A, B }""")
        self.assert_breaks(
            old,
            new,
            "app::Open::a: changed signature",
            "app::Open::b: missing",
            "app::Open::c: new field",
            "app::Sealed: constructor missing",
            "app::Id: constructor missing",
            "app::Mode::B::0: changed signature",
            "app::Mode::C: missing",
            "app::Mode::D: new variant",
        )

    def test_changes_to_functions_traits_and_impls(self) -> None:
        old = document("""
            #[derive(Clone)] pub struct A(u8);
            pub struct B;
            impl A { pub const MAX: u8 = 1; pub const fn new() -> A { A(0) } pub fn swap(_: A, _: B) {} }
            pub trait Store { fn get(&self); fn put(&self) {} }
            mod private { pub struct Guard { pub id: u8 } }
            pub fn lock() -> private::Guard { todo!() }""")
        new = document("""
            pub struct A(std::cell::Cell<u8>);
            pub struct B;
            impl A { pub fn new() -> A { todo!() } pub fn swap(_: B, _: A) {} }
            pub trait Store { fn get(&self); fn put(&self); fn list(&self); fn sync(&self) {} }
            mod private { pub struct LockGuard { id: u8 } }
            pub fn lock() -> private::LockGuard { todo!() }""")
        self.assert_breaks(
            old,
            new,
            "app::A: missing impl core::clone::Clone for A",
            "app::A: missing impl core::marker::Sync for A",
            "app::A::MAX: missing",
            "app::A::new: no longer const",
            "app::A::swap: changed signature",
            "app::Store::put: new required item",
            "app::Store::list: new required item",
            "app::lock::(Guard)::id: missing",
        )


class AllowList(unittest.TestCase):
    def test_unlisted_breaks_and_unused_entries_are_returned(self) -> None:
        entries = allow_list.parse("# Reason.\nv1 app::io::*: missing\nv1 app::gone: missing\n")
        breaks, unused = allow_list.check(["app::io::A: missing", "app::B: missing"], entries)
        self.assertEqual(breaks, ["app::B: missing"])
        self.assertEqual(unused, [allow_list.Entry("v1", "app::gone: missing")])

    def test_an_entry_needs_a_reason(self) -> None:
        with self.assertRaises(ValueError):
            allow_list.parse("# Reason.\nv1 app::A: missing\n\nv1 app::B: missing\n")
