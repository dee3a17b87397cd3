package deploy

import (
	"fmt"
	"testing"
)

func TestNodesAreListedUpToABound(t *testing.T) {
	t.Parallel()
	var names []string
	for i := range 9 {
		names = append(names, fmt.Sprint("n", 8-i))
	}
	if got := summarizeNames(names); got != "n0, n1, n2, n3, n4 and 4 more" {
		t.Error(got)
	}
}
