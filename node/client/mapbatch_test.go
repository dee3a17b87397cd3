package client

import (
	"strings"
	"testing"
)

func TestBatchDoesNotDecodeSurplusResults(t *testing.T) {
	const results = 100_000
	response := MapResult{Body: []byte("[" + strings.Repeat("0,", results) + "0]")}
	allocations := testing.AllocsPerRun(1, func() {
		if _, err := divide(response, 2); err == nil {
			t.Error("the response was accepted")
		}
	})
	if allocations > results/2 {
		t.Errorf("refusing it took %v allocations", allocations)
	}
}
