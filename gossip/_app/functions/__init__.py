"""Remote functions: `App.function`. `function.py` has the public class, and `spec.py` checks a
declaration. `feature.py` makes calls, and `executor.py` runs them."""
