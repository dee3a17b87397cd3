package frame

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Raw is an already encoded head.
type Raw []byte

// AppendTo appends the bytes unchanged.
func (r Raw) AppendTo(b []byte) []byte { return append(b, r...) }
