"""The development cluster behind `make run` and the end-to-end tests.

It installs tools, builds the images, starts a real Kubernetes cluster and deploys the product on
it.
"""
