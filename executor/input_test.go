//go:build linux && (amd64 || arm64)

package executor

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/covey-dev/covey/plugins"
	"github.com/covey-dev/covey/plugins/frame"
	"github.com/covey-dev/covey/plugins/plugintest/program"
	"github.com/covey-dev/covey/test/testenv"
)

// storedPieces is the tests' blob store. It maps digests to data.
var storedPieces sync.Map

// storedInput returns an input that repeats data, by default once.
func storedInput(data []byte, times ...int) *plugins.Input {
	piece := plugins.Piece{Digest: sha256.Sum256(data), Bytes: int64(len(data))}
	storedPieces.Store(piece.Digest, data)
	in := new(plugins.Input)
	for range append(times, 1)[0] {
		in.Pieces = append(in.Pieces, piece)
	}
	return in
}

func fetchStored(_ context.Context, in *plugins.Input, file io.Writer) (release func(), _ error) {
	for _, piece := range in.Pieces {
		data, _ := storedPieces.Load(piece.Digest)
		if _, err := file.Write(data.([]byte)); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func eventWith(in *plugins.Input) *plugins.Call {
	return &plugins.Call{Invoke: frame.Invoke{RequestID: "large"}, Event: &plugins.Event{Queue: "calls"}, Input: in}
}

func TestInputIsRefusedForGoodByARuntimeThatCannotReadIt(t *testing.T) {
	t.Parallel()
	e := newReal(t, newSandbox(t), nil)
	_, err := e.Invoke(t.Context(), realSpec("any", func(s *Spec) { s.Runtime = "lambda" }), eventWith(storedInput([]byte("x"))))
	if !errors.Is(err, frame.ErrTooLarge) || !errors.Is(err, plugins.ErrNotStarted) {
		t.Errorf("got %v", err)
	}
}

func TestInputFileEndsWithItsCall(t *testing.T) {
	t.Parallel()
	binary(t, "conformance")
	var file string
	held := 0
	var kept *os.File // as by a function that never closes its payload
	var fetch func(ctx context.Context) error
	e := newReal(t, newSandbox(t), func(cfg *Config) {
		cfg.Input = func(ctx context.Context, in *plugins.Input, w io.Writer) (func(), error) {
			file = w.(*os.File).Name()
			var err error
			kept, err = os.Open(file)
			_, fetchErr := fetchStored(ctx, in, w)
			held++
			return func() { held-- }, errors.Join(err, fetchErr, fetch(ctx))
		}
	})
	spec := realSpec("conformance", func(s *Spec) { s.Timeout, s.IdleTTL = time.Minute, time.Hour })
	input := storedInput(operation(t, "", program.Input{Op: program.OpHash}).Body)
	cancellable, cancel := context.WithCancel(t.Context())
	defer cancel()
	for _, tc := range []struct {
		name  string
		fetch func(ctx context.Context) error
		want  error
	}{
		{"full disk", func(context.Context) error { return syscall.ENOSPC }, syscall.ENOSPC},
		{"success", func(context.Context) error { return nil }, nil},
		{"cancellation", func(ctx context.Context) error { cancel(); <-ctx.Done(); return ctx.Err() }, context.Canceled},
	} {
		fetch = tc.fetch
		resp, err := e.Invoke(cancellable, spec, eventWith(input))
		if !errors.Is(err, tc.want) || errors.Is(err, plugins.ErrNotStarted) != (tc.want != nil) {
			t.Fatalf("%s: got %v, want %v", tc.name, err, tc.want)
		}
		if err == nil && resp.Usage.BytesIn != input.Bytes() {
			t.Errorf("%s: metered %d bytes, want %d", tc.name, resp.Usage.BytesIn, input.Bytes())
		}
		resp.Release()
		if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the file remains: %v", tc.name, err)
		}
		if left, err := io.ReadAll(kept); err != nil || len(left) > 0 {
			t.Errorf("%s: an open descriptor keeps %d bytes on the disk: %v", tc.name, len(left), err)
		}
		_ = kept.Close()
		if held != 0 {
			t.Errorf("%s: %d payloads are not released", tc.name, held)
		}
	}
}

// Each handler returns its payload from the second byte on, which needs a seek.
func TestIntegrationPayloadsLargerThanMemoryPassThrough(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	testenv.Root(t)
	have := detected(t)
	code := packDir(t, fstest.MapFS{
		"copy":  {Mode: 0o755, Data: []byte("#!/bin/sh\ncat >/dev/null && exec tail -c +2 /dev/stdin\n")},
		"fail":  {Mode: 0o755, Data: []byte("#!/bin/sh\nhead -c 7000000; exit 3\n")},
		"f.py":  {Mode: 0o644, Data: []byte("import covey\n@covey.as_file\ndef plain(f, c):\n    f.fileno(); f.seek(1)\n    return f\n@covey.as_file\nasync def co(f, c):\n    return plain(f, c)\n")},
		"f.mjs": {Mode: 0o644, Data: []byte("export const handler = (_, c) => c.input({start: 1});\nhandler.raw = true;\n")},
	})
	e := newReal(t, newSandbox(t), func(cfg *Config) {
		cfg.Runtimes = slices.Collect(maps.Values(have))
		cfg.Code = func(context.Context, string) (*os.File, error) { return os.Open(code) }
	})
	piece := bytes.Repeat([]byte("0123456789abcde\x00"), 1<<16)
	const pieces = 160
	want := sha256.New()
	want.Write(piece[1:])
	for range pieces - 1 {
		want.Write(piece)
	}
	for i, tc := range []struct {
		runtime, handler string
		concurrency      int
		job              bool
	}{{"exec", "copy", 1, false}, {"exec", "copy", 1, true}, {"exec", "fail", 1, false}, {"python", "f.plain", 2, false}, {"python", "f.co", 1, false}, {"nodejs", "f.handler", 1, false}} {
		t.Run(tc.runtime+" "+tc.handler, func(t *testing.T) {
			if have[tc.runtime].Name == "" {
				testenv.Missing(t, "an interpreter for "+tc.runtime)
			}
			spec := realSpec(fmt.Sprint("f", i), func(s *Spec) {
				s.Runtime, s.Handler, s.Concurrency, s.Timeout, s.StartTimeout = tc.runtime, tc.handler, tc.concurrency, 5*time.Minute, testenv.Timeout
			}).sized(128 << 20)
			run := func(call *plugins.Call, output io.Writer) error {
				if tc.job {
					call.Assert(frame.AttributeJob, "true")
				}
				resp, err := e.Invoke(t.Context(), spec, call)
				defer resp.Release()
				if err == nil && resp.Stream != nil {
					_, err = io.Copy(output, resp.Stream)
				} else if err == nil {
					_, err = output.Write(resp.Body)
				}
				return err
			}
			got := sha256.New()
			err := run(eventWith(storedInput(piece, pieces)), got)
			if tc.handler == "fail" {
				if failure, ok := errors.AsType[*plugins.FunctionError](err); !ok || failure.ExitCode != 3 {
					t.Errorf("an exit after partial output gave %v", err)
				}
				return
			}
			if err != nil || !bytes.Equal(got.Sum(nil), want.Sum(nil)) {
				t.Errorf("%v: wrong output for a large payload: %v", tc, err)
			}
			var small bytes.Buffer
			if err := run(&plugins.Call{Event: &plugins.Event{Queue: "calls"}, Body: []byte("small")}, &small); err != nil || small.String() != "mall" {
				t.Errorf("%v: got %q and %v for a small payload", tc, small.String(), err)
			}
		})
	}
}
