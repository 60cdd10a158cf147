# A job with an empty result is answered with Done, so that no result is stored.
# in core/worker.py
# only worker/
s/^        if result is None:$/        if not result:/
