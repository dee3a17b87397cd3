package plugintest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest/program"
)

// testInputFile checks that a handler gets a payload in a file as it would get any other.
func testInputFile(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	data := strings.Repeat("0123456789abcdef", largeBody/16)
	path := filepath.Join(t.TempDir(), "payload")
	if err := os.WriteFile(path, fmt.Appendf(nil, `{"op":%q,"data":"%s"}`, program.OpHash, data), 0o444); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	body, err := send(ctx, f, requestID(t, 0), &plugins.Call{Invoke: frame.Invoke{InputFile: path}})
	if err != nil {
		t.Fatal(err)
	}
	var got program.Output
	sum := sha256.Sum256([]byte(data))
	want := program.Output{N: len(data), Data: hex.EncodeToString(sum[:])}
	if err := json.Unmarshal(body, &got); err != nil || got != want {
		t.Errorf("got %.200s, want %+v", body, want)
	}
	mustWorkAgain(t, f)
}

func testUnlimitedOutput(t *testing.T, target Target) {
	f := target.Start(t, Options{})
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	call := &plugins.Call{Invoke: frame.Invoke{LargeOutput: true}, Body: fmt.Appendf(nil, `{"op":%q,"n":%d}`, program.OpProduce, largeBody+1)}
	body, err := send(ctx, f, requestID(t, 0), call)
	if err != nil || len(body) != largeBody+1 {
		t.Errorf("got %d bytes and %v, want %d", len(body), err, largeBody+1)
	}
	mustWorkAgain(t, f)
}
