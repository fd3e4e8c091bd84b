"""The pool of worker processes that evaluate queries too long for the event loop."""
