package project

import (
	"fmt"
	"io"
)

// Sayf prints a line of progress. It ignores a failed write.
func Sayf(output io.Writer, format string, args ...any) {
	_, _ = fmt.Fprintf(output, format+"\n", args...) // progress is best effort
}
