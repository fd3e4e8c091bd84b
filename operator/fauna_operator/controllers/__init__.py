"""The controllers, one package for each resource that the operator reconciles."""
