# A batch is dropped once its first record is acknowledged.
# in core/sender.py
# only publisher/
s/self._sent\[0\].end <= end and/self._sent[0].first < end and/
