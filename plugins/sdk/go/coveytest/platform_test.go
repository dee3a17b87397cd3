package coveytest

import (
	"bytes"
	"errors"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/plugins/frame"
	covey "github.com/covey-dev/covey/plugins/sdk/go"
)

// Package test/contract compares the platform with a real node.

func TestItemsExpireInFakeTime(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // for the reason that testenv.FakeTime gives
	synctest.Test(t, func(t *testing.T) {
		ctx := covey.WithPlatform(t.Context(), New("table/locks").Call)
		lock := func() error {
			_, err := covey.Table("locks").Put(ctx, "nightly", "me", covey.IfRevision(0), covey.WithTTL(time.Hour))
			return err
		}
		if first, second := lock(), lock(); first != nil || !errors.Is(second, covey.ErrConflict) {
			t.Fatalf("got %v and %v", first, second)
		}
		time.Sleep(time.Hour)
		if err := lock(); err != nil {
			t.Error(err)
		}
	})
}

func TestLargeObjectsTravelInParts(t *testing.T) {
	t.Parallel()
	ctx := covey.WithPlatform(t.Context(), New("bucket/films").Call)
	film := bytes.Repeat([]byte("reel!"), frame.PartSize/2)
	if _, err := covey.Bucket("films").Put(ctx, "a", film, covey.WithContentType("video/mp4")); err != nil {
		t.Fatal(err)
	}
	got, err := covey.Bucket("films").Get(ctx, "a")
	if err != nil || !bytes.Equal(got.Value, film) || got.ContentType != "video/mp4" {
		t.Errorf("the object came back changed: %v", err)
	}
}
