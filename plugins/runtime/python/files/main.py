"""Entry point of Covey's Python runtime. A node starts it and later assigns it a function."""

import os
import sys

if __name__ == "__main__":
    # Append, so that the runtime's modules never shadow the function's.
    sys.path.append(os.path.join(os.path.dirname(os.path.abspath(__file__)), "lib"))
    from covey_runtime import process

    process.main()
