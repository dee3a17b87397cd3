package inspect

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/covey-dev/covey/executor/logs"
)

func TestKeptLinesAreBoundedAndEndWithTheLast(t *testing.T) {
	t.Parallel()
	var call, got keptCall
	for range keptLines {
		call.Lines = append(call.Lines, logs.Line{Message: strings.Repeat("é", 5000)})
	}
	// JSON takes six bytes for each of these.
	call.Lines = append(call.Lines, logs.Line{Message: "head" + strings.Repeat("\x01", 5000) + "tail"})
	encoded := call.encode()
	if err := json.Unmarshal(encoded, &got); err != nil || len(encoded) > keptBytes {
		t.Fatalf("%d bytes: %v", len(encoded), err)
	}
	if last := got.Lines[len(got.Lines)-1].Message; !strings.HasPrefix(last, "head") || !strings.HasSuffix(last, "tail") {
		t.Errorf("the last line is %q", last)
	}
}
