"""Runs the Flask and FastAPI programs of the reference page, and the tests of the example web service."""

import sys
import unittest
from typing import Optional

from fastapi.testclient import TestClient
from test_documentation import PageCase
from test_example import EXAMPLES


def load_tests(loader: unittest.TestLoader, tests: unittest.TestSuite, pattern: Optional[str]) -> unittest.TestSuite:
    sys.path.append(EXAMPLES)
    tests.addTests(loader.loadTestsFromName("test_web_service"))
    return tests


class Reference(PageCase):
    def test_the_web_applications_append_a_request(self) -> None:
        flask, fastapi = (names["app"] for names in self.run_programs(with_frameworks=True) if "app" in names)
        answers = [flask.test_client().post("/orders/customer-1", data=b"2 apples").get_data(as_text=True)]
        with TestClient(fastapi) as client:
            answers.append(client.post("/orders/customer-1", content=b"2 apples").json())
        for answer in answers:
            self.assertRegex(answer, r"^\d+-\d+-0$")
