package invoke

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/plugins"
)

// textBlobs is a store in which each blob is a text. Only a pinned blob can be read.
type textBlobs struct {
	texts map[blob.Digest]string
	pins  map[blob.Digest]int
	spare int64
}

func (b *textBlobs) Pin(d blob.Digest)   { b.pins[d]++ }
func (b *textBlobs) Unpin(d blob.Digest) { b.pins[d]-- }
func (b *textBlobs) Spare() int64        { return b.spare }

func (b *textBlobs) Stream(_ context.Context, d blob.Digest, _ int64) (io.ReadCloser, error) {
	text, ok := b.texts[d]
	if !ok || b.pins[d] == 0 {
		return nil, &blob.LostError{}
	}
	return io.NopCloser(strings.NewReader(text)), nil
}

func TestFetchJoinsPiecesOrSaysWhyNot(t *testing.T) {
	t.Parallel()
	one := plugins.Piece{Digest: [32]byte{1}, Bytes: 3}
	two := plugins.Piece{Digest: [32]byte{2}, Bytes: 4}
	for _, tc := range []struct {
		name      string
		pieces    []plugins.Piece
		cancelled bool
		want      error
	}{
		{name: "intact", pieces: []plugins.Piece{one, two, one}},
		{name: "no room", pieces: []plugins.Piece{two, two, two}, want: blob.ErrNoSpace},
		{name: "lost piece", pieces: []plugins.Piece{one, {Bytes: 1}}, want: blob.ErrLost},
		{name: "wrong size", pieces: []plugins.Piece{{Digest: two.Digest, Bytes: 3}}, want: blob.ErrLost},
		{name: "cancelled", pieces: []plugins.Piece{one}, cancelled: true, want: context.Canceled},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			blobs := &textBlobs{texts: map[blob.Digest]string{one.Digest: "one", two.Digest: "-two"}, pins: map[blob.Digest]int{}, spare: 10}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if tc.cancelled {
				cancel()
			}
			inputs := NewInputs(blobs)
			var file strings.Builder
			release, err := inputs.Fetch(ctx, &plugins.Input{Pieces: tc.pieces}, &file)
			if err == nil {
				release()
			}
			if !errors.Is(err, tc.want) || err == nil && file.String() != "one-twoone" {
				t.Errorf("got %q and %v, want %v", file.String(), err, tc.want)
			}
			if n := inputs.unwritten.Load() + inputs.held.Load(); n != 0 || blobs.pins[one.Digest] != 0 {
				t.Errorf("%d bytes stay reserved, and the pins are %v", n, blobs.pins)
			}
		})
	}
}

func TestPayloadsInUseLeaveAboutHalfOfTheSpareDisk(t *testing.T) {
	t.Parallel()
	piece := plugins.Piece{Digest: [32]byte{1}, Bytes: 4}
	blobs := &textBlobs{texts: map[blob.Digest]string{piece.Digest: "four"}, pins: map[blob.Digest]int{}, spare: 40}
	inputs := NewInputs(blobs)
	for range 10 {
		if _, err := inputs.Fetch(t.Context(), &plugins.Input{Pieces: []plugins.Piece{piece}}, io.Discard); err == nil {
			blobs.spare -= piece.Bytes
		}
	}
	if blobs.spare != 20 {
		t.Errorf("%d of 40 bytes are left", blobs.spare)
	}
}

func TestDeadlineAllowsForAPayloadOnASharedSlowLink(t *testing.T) {
	t.Parallel()
	const size, rate = 100 << 20, 1_000_000 / 8 / 4 // a quarter of 1 Mbit/s
	needed := size / rate * time.Second
	if got := fetchTime(&plugins.Input{Pieces: []plugins.Piece{{Bytes: size}}}); got < needed {
		t.Errorf("the fetch gets %v, and needs %v", got, needed)
	}
}
