// Package checkpoint rewrites a WebAssembly module to call its host periodically. This
// lets the host stop the module at any point, and yields to the Go runtime, which
// cannot preempt foreign machine code.
//
// wazero's own mechanism exits machine code on every loop iteration. That costs about
// 25 ns each time and made hashing five times slower. Instead, the rewritten module
// decrements a global counter at each loop header and on entry to each non-leaf
// function (to cover recursion), and calls the host once per [Every] steps. Checkpoints
// are plain WebAssembly calling an import, so they do not depend on engine internals.
//
// The new import goes after the existing ones, which shifts the index of every defined
// function by one. The name section is updated to match. Other custom sections are
// dropped, including debug information, whose offsets would be stale. The package
// supports WebAssembly 2.0, as wazero does, and leaves validation to the engine.
package checkpoint
