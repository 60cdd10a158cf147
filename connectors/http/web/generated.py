"""Uses the two clients that .ci/generators has made, with the node at the URL of its argument."""

import sys

import first
import second
from first import models
from first.api.keys import get_key, put_key
from first.api.streams import append, append_records, create, read
from first.api.workers import answer, take


def use_openapi_python_client(url):
    node = first.Client(base_url=url, httpx_args={"trust_env": False}, raise_on_unexpected_status=True)
    for channel in "first-seats", "first-mails":
        create.sync(channel, client=node, body=[])
    put_key.sync("first-seats", client=node, key="7A", body={"name": "ann"})
    assert get_key.sync("first-seats", client=node, key="7A") == {"name": "ann"}

    append.sync("first-mails", client=node, body=[1])
    append_records.sync("first-mails", client=node, body=[models.NewRecord(payload=2, key="bob")])
    for payload in "1", "2":
        [job] = take.sync("first-mails", client=node).jobs
        assert job.payload == payload
        result = models.NewRecord(payload={"of": job.offset})
        done = models.Done(receipt=job.receipt, action=models.DoneAction.DONE, result=result)
        [status] = answer.sync("first-mails", client=node, body=models.AnswerBody(answers=[done])).answers
        assert status.status == "ok"
    assert read.sync("first-mails.results", client=node) == [{"of": 0}, {"of": 1}]


def use_openapi_generator(url):
    node = second.ApiClient(second.Configuration(host=url))
    streams, keys, workers = second.StreamsApi(node), second.KeysApi(node), second.WorkersApi(node)
    for channel in "second-seats", "second-mails":
        streams.create(channel, body=[])
    keys.put_key("second-seats", key="7A", body={"name": "ann"})
    assert keys.get_key("second-seats", key="7A") == {"name": "ann"}

    streams.append("second-mails", body=[1, 2])
    for payload in "1", "2":
        [job] = workers.take("second-mails").jobs
        assert job.payload == payload
        result = second.NewRecord(payload={"of": job.offset})
        done = second.Done(receipt=job.receipt, action="done", result=result)
        [status] = workers.answer("second-mails", second.AnswerRequest(answers=[second.Answer(done)])).answers
        assert status.status == "ok"
    assert streams.read("second-mails.results") == [{"of": 0}, {"of": 1}]


use_openapi_python_client(sys.argv[1])
use_openapi_generator(sys.argv[1])
print("Both clients have worked a queue and written a key.")
