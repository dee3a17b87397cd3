// Package skipinit keeps the JSON Schema library from initializing in a hosted runtime, which
// never uses it. The library compiles every draft's metaschema at import, and Go runs that
// before net/http and therefore before package hosted. This package needs only os, so it comes
// first.
package skipinit

import (
	"os"
	_ "unsafe" // for go:linkname
)

// jsonschemaState is the first field of the record in which the Go runtime tracks a package's
// initialization (runtime.initTask). If the symbol is renamed, this becomes an ordinary
// variable, and TestHostedRuntimesStartEarly fails.
//
//go:linkname jsonschemaState github.com/santhosh-tekuri/jsonschema/v6..inittask
var jsonschemaState uint32

func init() {
	const done = 2
	if len(os.Args) == 3 && os.Args[1] == "host-runtime" { // package hosted then never returns
		jsonschemaState = done
	}
}
