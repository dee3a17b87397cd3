package format

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestFirestoreMaskDoesNotRepeatALongName(t *testing.T) {
	t.Parallel()
	name := strings.Repeat("n", 30_000)
	fields := map[string]int{}
	for i := range 3000 {
		fields[fmt.Sprint("f", i)] = 0
	}
	before, _ := json.Marshal(map[string]any{name: struct{}{}})
	after, _ := json.Marshal(map[string]any{name: fields})
	e, err := Firestore(DocumentChange{Change: Change{Table: "t", Key: "k", Old: before, New: after}})
	if err != nil || len(e.Data) > 4*len(after) {
		t.Fatalf("an item of %d bytes makes an event of %d bytes, or %v", len(after), len(e.Data), err)
	}
	if !strings.HasSuffix(string(e.Data), name) {
		t.Error("the mask does not name the map")
	}
}
