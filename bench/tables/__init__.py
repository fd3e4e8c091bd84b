"""The tables of the README, the manual and the detailed results, from the files in `results/`."""
