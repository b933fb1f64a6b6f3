"""Tests that the generated files match the extension and the hand-written modules that export them."""

import inspect
import os
import pickle
import unittest
from typing import Any, Dict

import hstreamdb
from hstreamdb import _native, _result_types, resources


class Generated(unittest.TestCase):
    def test_result_types_belong_to_the_public_module(self) -> None:
        for name in _result_types.__all__:
            result_type = getattr(resources, name)
            self.assertIn(name, resources.__all__)
            self.assertEqual(result_type.__module__, "hstreamdb.resources")
            value = result_type(*range(len(result_type._fields)))
            self.assertEqual(pickle.loads(pickle.dumps(value)), value)

    def test_a_policy_keeps_its_six_fields(self) -> None:
        policy = pickle.loads(pickle.dumps(resources.SubscriptionPolicy(False, 3, "dead", 0, 0, True, True)))
        self.assertEqual((policy, policy.shared), ((False, 3, "dead", 0, 0, True), True))

    def test_stubs_of_management_calls_have_the_signatures_of_the_extension(self) -> None:
        # stubtest skips these methods, because the stubs of the clients inherit them.
        with open(os.path.join(os.path.dirname(hstreamdb.__file__), "_calls.pyi"), encoding="utf-8") as file:
            text = file.read()
        stubs: Dict[str, Any] = {}
        exec("from __future__ import annotations\n" + text[text.index("\nclass ") :], stubs)
        for client in (_native.Client, _native.SyncClient):
            methods = inspect.getmembers(stubs[client.__name__ + "Calls"], inspect.isfunction)
            self.assertTrue(methods)
            for name, stub in methods:
                with self.subTest(client=client.__name__, method=name):
                    self.assert_same_parameters(stub, getattr(client, name))

    def assert_same_parameters(self, stub: Any, method: Any) -> None:
        declared, actual = (list(inspect.signature(each).parameters.values())[1:] for each in (stub, method))
        if actual[-1].kind is inspect.Parameter.VAR_KEYWORD:
            # The stub may list the options one by one.
            actual.pop()
            self.assertGreater(len(declared), len(actual))
            del declared[len(actual) :]
        self.assertEqual([each.replace(annotation=each.empty) for each in declared], actual)
