"""Infrastructure shared by the controllers: work queues, change tracking, events and metrics."""
