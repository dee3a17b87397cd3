package errdefs

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
)

func TestRemedySurvivesWrappingAndPunctuation(t *testing.T) {
	t.Parallel()
	err := fmt.Errorf("open a; b: %w (twice)", WithRemedy(fs.ErrNotExist, "create it; then retry"))
	problem, remedy := Explain(err, "see the log")
	if problem != "open a; b: file does not exist (twice)" || remedy != "create it; then retry" || !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("got %q and %q from %v", problem, remedy, err)
	}
	if problem, remedy := Explain(errors.New("a; b"), "see the log"); problem != "a; b" || remedy != "see the log" {
		t.Errorf("without a remedy, got %q and %q", problem, remedy)
	}
}
