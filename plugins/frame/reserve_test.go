package frame

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// A peer that announces bodies and never sends them is charged for them, and every way of
// ending a call returns its reservation.
func TestAnnouncedBodiesAreReserved(t *testing.T) {
	inFakeTime(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		var held atomic.Int64
		s := NewSession(ours, SessionConfig{Handler: func(*Incoming) {}, Reserve: func(Type, []byte, int64) (func(), error) {
			if held.Load() == 2 {
				return nil, errors.New("full")
			}
			held.Add(1)
			return func() { held.Add(-1) }, nil
		}})
		go func() { _ = s.Run() }()
		go func() { _, _ = io.Copy(io.Discard, theirs) }()
		announce := func(id uint64) []byte {
			return binary.LittleEndian.AppendUint64(Header{Type: HostCallRequest, Flags: FlagMore, Length: 8, ID: id}.AppendTo(nil), 2<<20)
		}
		for i, step := range []struct {
			frame []byte
			held  int
		}{
			{Header{Type: HostCallRequest, ID: 1}.AppendTo(nil), 0},
			{announce(2), 1},
			{announce(3), 2},
			{announce(4), 2},
			{Header{Type: Cancel, ID: 2}.AppendTo(nil), 1},
			{make([]byte, HeaderSize), 0}, // invalid, which closes the session
		} {
			_, err := theirs.Write(step.frame)
			if synctest.Wait(); err != nil || int(held.Load()) != step.held || s.Serving() != step.held {
				t.Errorf("step %d: %d reservations for %d calls, want %d: %v", i, held.Load(), s.Serving(), step.held, err)
			}
		}
	})
}
