package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/errdefs"
	"github.com/covey-dev/covey/internal/rpcerr"
	"github.com/covey-dev/covey/test/testenv"
)

// delimited returns a stream of one record.
func delimited(t *testing.T, m proto.Message) *bytes.Buffer {
	t.Helper()
	var b bytes.Buffer
	if _, err := protodelim.MarshalTo(&b, m); err != nil {
		t.Fatal(err)
	}
	return &b
}

// A read must never use the result of a round that started before it.
func TestReadsShareTheNextRoundOnly(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		var asked atomic.Int64
		b := newReadBatch(func(context.Context) (state.Index, error) {
			n := asked.Add(1)
			time.Sleep(10 * time.Millisecond) // Simulates a round trip to the majority.
			return state.Index(n), nil
		})
		var wg sync.WaitGroup
		read := func(least int64) {
			wg.Go(func() {
				if got, err := b.get(t.Context()); err != nil || int64(got) < least {
					t.Errorf("read answered by round %d (%v), want %d or later", got, err, least)
				}
			})
		}
		read(1)
		synctest.Wait()
		for range 100 { // These arrive during round 1, so they need round 2.
			read(2)
		}
		wg.Wait()
		if n := asked.Load(); n != 2 {
			t.Errorf("%d rounds for 101 reads, want 2", n)
		}
		read(3)
		wg.Wait()
	})
}

func TestCanceledReadStartsNextRound(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		b := newReadBatch(func(ctx context.Context) (state.Index, error) {
			time.Sleep(time.Second)
			return 1, ctx.Err()
		})
		short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = b.get(t.Context()) })
		synctest.Wait()
		wg.Go(func() {
			if _, err := b.get(short); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("read that gave up: %v", err)
			}
		})
		wg.Wait()
		if _, err := b.get(t.Context()); err != nil {
			t.Errorf("read after it: %v", err)
		}
	})
}

func TestErrorsKeepTheirMeaningBetweenNodes(t *testing.T) {
	t.Parallel()
	for _, k := range errorCodec().Kinds {
		if k.Reason == rpcerr.NotLeader || errors.Is(k.Err, ErrClosed) {
			continue // checked below
		}
		sent := fmt.Errorf("do something: %w", k.Err)
		got := fromStatus(toStatus(sent))
		if !errors.Is(got, k.Err) || got.Error() != sent.Error() {
			t.Errorf("%v arrives as %v", sent, got)
		}
		// A forwarding node passes it on unchanged.
		if again := fromStatus(toStatus(got)); !errors.Is(again, k.Err) {
			t.Errorf("%v arrives at the second node as %v", sent, again)
		}
	}
	got, ok := errors.AsType[*rpcerr.NotLeaderError](fromStatus(toStatus(&rpcerr.NotLeaderError{Leader: "n7"})))
	if !ok || got.Leader != "n7" {
		t.Errorf("hint at the leader is lost: %v", got)
	}
	if retry, sent := classifyProposeError(fromStatus(toStatus(fmt.Errorf("ask: %w", ErrClosed)))); !retry || sent {
		t.Errorf("peer closed: retry = %v, sent = %v; want true, false", retry, sent)
	}
	if code := status.Code(toStatus(errors.New("disk on fire"))); code != codes.Internal {
		t.Errorf("unknown error has code %v", code)
	}
	if code := status.Code(toStatus(fmt.Errorf("wait: %w", context.DeadlineExceeded))); code != codes.DeadlineExceeded {
		t.Errorf("deadline has code %v", code)
	}
	if fromStatus(nil) != nil || toStatus(nil) != nil {
		t.Error("no error became one")
	}
}

func TestOutcomeOfAFailedProposal(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name        string
		err         error
		retry, sent bool
	}{
		{"not leader", &rpcerr.NotLeaderError{}, true, false},
		{"lost on the way", fromGroup(fmt.Errorf("x: %w", errdefs.ErrOutcomeUnknown)), true, true},
		{"overloaded", fromGroup(errdefs.ErrOverloaded), false, false},
		{"disk full", fromGroup(errdefs.ErrDiskFull), false, false},
		{"too large", fromGroup(errdefs.ErrTooLarge), false, false},
		{"connection refused", fmt.Errorf("x: %w", ErrUnreachable), true, false},
		{"broken connection", status.Error(codes.Unavailable, "x"), true, true},
		{"timeout", status.Error(codes.DeadlineExceeded, "x"), true, true},
		{"other release", status.Error(codes.Unimplemented, "x"), false, false},
	}
	for _, tt := range tests {
		if retry, sent := classifyProposeError(tt.err); retry != tt.retry || sent != tt.sent {
			t.Errorf("%s: retry %v, sent %v; want %v, %v", tt.name, retry, sent, tt.retry, tt.sent)
		}
	}
}

func TestAdvertisedAddress(t *testing.T) {
	t.Parallel()
	tests := []struct{ bind, advertise, bound, want string }{
		{"127.0.0.1:0", "", "127.0.0.1:4242", "127.0.0.1:4242"},
		{":7071", "node-a", "[::]:7071", "node-a:7071"},
		{":7071", "node-a:0", "[::]:7071", "node-a:7071"},
		{":7071", "1.2.3.4:99", "[::]:7071", "1.2.3.4:99"},
	}
	for _, tt := range tests {
		bound, err := net.ResolveTCPAddr("tcp", tt.bound)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := (Endpoint{tt.bind, tt.advertise}).Advertised(bound); err != nil || got != tt.want {
			t.Errorf("%+v gives %q, %v; want %q", tt, got, err, tt.want)
		}
	}
	if _, err := (Endpoint{Advertise: "a:b:c:d"}).Advertised(&net.TCPAddr{}); err == nil {
		t.Error("nonsense is advertised")
	}
	if got, err := (Endpoint{}).Advertised(&net.TCPAddr{Port: 7071}); err == nil {
		t.Errorf("a wildcard is advertised as %s", got)
	}
}

func TestLargestGroupOfClocksWins(t *testing.T) {
	t.Parallel()
	for want, seconds := range map[string][]int64{
		"[0 1 2]": {0, 1, 2},
		"[1 2]":   {0, 900, 901},        // the majority overrides the reference
		"[3 0 4]": {1, -900, 900, 0, 2}, // two of five are wrong
		"[1]":     {-900, 60, 900},      // no two agree
	} {
		readings := map[state.NodeID]time.Time{}
		for i, s := range seconds {
			readings[state.NodeID(strconv.Itoa(i))] = time.Unix(s, 0)
		}
		if got := fmt.Sprint(agreeingClocks(readings, time.Unix(0, 0))); got != want {
			t.Errorf("%v: %s agree, want %s", seconds, got, want)
		}
	}
}

func TestDataDirPersistsIdentity(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "data")
	d, err := openDataDir(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, err := d.identity(); !errors.Is(err, ErrNotInitialized) {
		t.Errorf("empty directory: %v, want ErrNotInitialized", err)
	}
	want := identity{Format: dirFormat, ID: "n", Cluster: "c", Created: time.Unix(1, 0).UTC()}
	if err := d.setIdentity(want); err != nil {
		t.Fatal(err)
	}
	got, err := d.identity()
	if diff := cmp.Diff(want, got); err != nil || diff != "" {
		t.Errorf("identity differs: %v\n%s", err, diff)
	}
	for want := range uint64(3) {
		if boot := d.lastBoot(time.Now(), zerolog.Nop()); boot != want || d.setBoot(boot+1) != nil {
			t.Errorf("boot %d, want %d", boot, want)
		}
	}
	peers := []knownPeer{{ID: "p", Peer: "a:1", Gossip: "a:2"}}
	if err := d.setPeers(peers); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(peers, d.peers()); diff != "" {
		t.Errorf("peers differ:\n%s", diff)
	}
	for file, data := range map[string]string{
		identityFile: `{"format": 99, "id": "n", "cluster": "c"}`, bootFile: "many", peersFile: "[", "control.mark": "",
	} {
		if err := os.WriteFile(filepath.Join(path, file), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := d.identity(); err == nil || errors.Is(err, ErrNotInitialized) {
		t.Errorf("identity of a newer format: %v", err)
	}
	if d.lastBoot(time.Now(), zerolog.Nop()) <= 3 {
		t.Error("damaged boot number starts again at 1: the highest boot would lose")
	}
	if len(d.peers()) != 0 {
		t.Error("damaged peers are read")
	}
}

func TestPendingCommandsRoundTrip(t *testing.T) {
	t.Parallel()
	d, err := openDataDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if _, ok, err := d.pending(); ok || err != nil {
		t.Errorf("pending in an empty directory: %v, %v", ok, err)
	}
	if err := d.setPending([]*clusterpb.Command{{Id: "a"}, {Id: "b"}}); err != nil {
		t.Fatal(err)
	}
	got, ok, err := d.pending()
	if err != nil || !ok || len(got) != 2 || got[1].GetId() != "b" {
		t.Errorf("pending reads back as %v, %v, %v", got, ok, err)
	}
	for range 2 {
		if err := d.clearPending(); err != nil {
			t.Error(err)
		}
	}
	if d.bootstrapping() {
		t.Error("still bootstrapping")
	}
}

func TestConfigReportsEveryProblem(t *testing.T) {
	t.Parallel()
	cfg := DefaultConfig()
	cfg.Clock, cfg.Peer.Bind, cfg.Timings.Renew = nil, "nonsense", 0
	err := cfg.Validate()
	for _, field := range []string{"DataDir", "Clock", "Peer.Bind", "Timings.Renew"} {
		if err == nil || !bytes.Contains([]byte(err.Error()), []byte(field)) {
			t.Errorf("%s is not reported: %v", field, err)
		}
	}
	if _, err := Open(cfg); err == nil {
		t.Error("bad configuration opened")
	}
}
