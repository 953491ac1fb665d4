"""Times five numeric loops in ordinary handlers and in `[native]` ones.

docs/design/compiler.md keeps the separate lowering of `[native]` for as long as it halves the time.
"""

import statistics
from functools import partial

from figures import cpu_milliseconds

from somac.codegen import generate, load_in_memory
from somac.load import load_text
from somac.manifest import Manifest
from somart import App

ROUNDS = 7

LOOPS = {
    "Sum of squares": (
        1_000_000,
        """let total = 0
        for i in range(0, n) { total = (total + i * i) % 1000003 }
        return total""",
    ),
    "Collatz steps": (
        10_000,
        """let steps = 0
        for start in range(1, n) {
            let x = start
            while x != 1 {
                if x % 2 == 0 { x = HALF_OF_X } else { x = 3 * x + 1 }
                steps += 1
            }
        }
        return steps""",
    ),
    "Primes by trial division": (
        60_000,
        """let primes = 0
        for candidate in range(2, n) {
            let divisor = 2
            while divisor * divisor <= candidate && candidate % divisor != 0 { divisor += 1 }
            if divisor * divisor > candidate { primes += 1 }
        }
        return primes""",
    ),
    "Midpoint rule for pi": (
        500_000,
        """let area = 0.0
        let width = 1.0 / to_float(n)
        for i in range(0, n) {
            let x = (to_float(i) + 0.5) * width
            area += 4.0 / (1.0 + x * x) * width
        }
        return area""",
    ),
    "Xorshift": (
        200_000,
        """let x = 2463534242
        for i in range(0, n) {
            x = band(bxor(x, shl(x, 13)), 4294967295)
            x = bxor(x, shr(x, 17))
            x = band(bxor(x, shl(x, 5)), 4294967295)
        }
        return x""",
    ),
}


def app_with(body: str) -> App:
    """Return an app whose handlers `ordinary` and `native` have this body."""
    # Only a native `/` truncates.
    source = f"""cell Loops {{
        on ordinary(n: Int) {{ {body.replace("HALF_OF_X", "idiv(x, 2)")} }}
        on native(n: Int) [native] {{ {body.replace("HALF_OF_X", "x / 2")} }}
    }}"""
    program = load_text(source).program
    assert program is not None
    return App(load_in_memory(generate(program, Manifest(), runtime="somart")))


def main() -> None:
    print(f"{'loop':26}{'ordinary':>12}{'native':>12}{'share':>8}")
    shares = []
    for name, (size, body) in LOOPS.items():
        with app_with(body) as app:
            ordinary = partial(app.call, "Loops", "ordinary", [size])
            native = partial(app.call, "Loops", "native", [size])
            if ordinary() != native():
                raise SystemExit(f"{name}: the results differ")
            rounds = [(cpu_milliseconds(ordinary), cpu_milliseconds(native)) for _ in range(ROUNDS)]
        ordinary_ms, native_ms = map(statistics.median, zip(*rounds, strict=True))
        shares.append(native_ms / ordinary_ms)
        print(f"{name:26}{ordinary_ms:9.0f} ms{native_ms:9.0f} ms{shares[-1]:8.2f}")
    print(f"{'geometric mean':50}{statistics.geometric_mean(shares):8.2f}")


if __name__ == "__main__":
    main()
