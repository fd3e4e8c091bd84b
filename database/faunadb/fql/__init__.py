"""The Fauna Query Language (FQL) v10 and the Fauna Schema Language (FSL).

`compile` turns query text into a program and `evaluate` runs it against a view of the data. The
package performs no I/O, and a step budget limits every evaluation.
"""
