"""Gives each test a lab, which the code under test finds as `local`, and a connection to it."""
# mypy: ignore-errors
import os
from unittest import mock

import pytest
import twofold
from twofold.lab import Lab, Machine


@pytest.fixture
def lab():
    with Lab(machines={"shop": Machine()}) as lab, mock.patch.dict(os.environ, lab["shop"].env):
        yield lab


@pytest.fixture
def depot(lab):
    with twofold.connect("local") as depot:
        yield depot
        lab.heal()
