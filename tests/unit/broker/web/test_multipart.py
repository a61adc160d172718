"""Forms that a browser sends as multipart/form-data."""

import pytest

from broker.http.site.problems import Problem
from broker.web.console.multipart import parse_multipart

CONTENT_TYPE = "multipart/form-data; boundary=--edge"


def body_of(**fields):
    head = '----edge\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'
    return ("".join(head.format(*field) for field in fields.items()) + "----edge--\r\n").encode()


def test_each_field_keeps_its_text():
    fields = {"key": "", "value": '\r\n{"ü": "%20+&"}\r\n\r\n--\r\n'}
    assert parse_multipart(CONTENT_TYPE, body_of(**fields), 2) == fields


def test_a_form_of_another_content_type_is_left_to_the_caller():
    assert parse_multipart("application/x-www-form-urlencoded", b"a=1", 2) is None


@pytest.mark.parametrize(
    "body",
    [
        b"",
        body_of(value="long")[:-14],
        body_of(a=1, b=2, c=3),
        body_of(a=1).replace(b'"a"', b'"a"; filename="a"'),
    ],
    ids=["empty", "cut", "too many fields", "a file"],
)
def test_a_malformed_form_is_refused(body):
    with pytest.raises(Problem, match="not a whole form"):
        parse_multipart(CONTENT_TYPE, body, 2)
