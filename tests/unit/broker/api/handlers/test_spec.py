import inspect
from typing import get_args

import pytest

from broker.api.handlers import load_all_handlers
from broker.api.handlers.spec import HandlerSpec
from ottla.protocol.api import api_spec
from ottla.protocol.message import Message


def _messages(annotation: object) -> set[type]:
    if isinstance(annotation, type) and issubclass(annotation, Message):
        return {annotation}
    return {one for argument in get_args(annotation) for one in _messages(argument)}


@pytest.mark.parametrize("spec", load_all_handlers(), ids=lambda spec: spec.api_key.name)
def test_a_handler_is_annotated_with_the_response_of_its_api(spec: HandlerSpec) -> None:
    """mypy checks a function against its annotation, but cannot know the API of an annotation."""
    for function in filter(None, (spec.handle, spec.fail)):
        returned = eval(inspect.signature(function).return_annotation, function.__globals__)
        assert _messages(returned) == {api_spec(spec.api_key).response_type}
