package backup

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/clusterpb"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/internal/fsync"
	"github.com/covey-dev/covey/test/testenv"
)

// archive writes a backup of an empty state. Reading the blob with the content "half" fails with failure.
func archive(t *testing.T, failure error, contents ...string) ([]byte, error) {
	t.Helper()
	var snapshot, b bytes.Buffer
	sum := crc32.NewIEEE()
	out := tar.NewWriter(io.MultiWriter(&b, sum))
	if err := errors.Join(state.New().View().Snapshot(&snapshot), addBytes(out, entryFormat, fmt.Appendln(nil, format)), addBytes(out, entryState, snapshot.Bytes())); err != nil {
		t.Fatal(err)
	}
	var digests []blob.Digest
	for _, text := range contents {
		digests = append(digests, sha256.Sum256([]byte(text)))
	}
	skipped, err := writeBlobs(t.Context(), out, slices.Chunk(digests, 2), func(_ context.Context, d blob.Digest) (io.ReadCloser, int64, error) {
		switch text := contents[slices.Index(digests, d)]; text {
		case "lost":
			return nil, 0, &blob.LostError{}
		case "half":
			return io.NopCloser(io.MultiReader(strings.NewReader("ha"), iotest.ErrReader(failure))), 4, nil
		default:
			return io.NopCloser(strings.NewReader(text)), int64(len(text)), nil
		}
	})
	if err == nil {
		err = writeEnd(out, sum, Summary{Blobs: len(digests) - len(skipped), Skipped: len(skipped)})
	}
	return b.Bytes(), err
}

func TestBackupSkipsOnlyLostBlobs(t *testing.T) {
	t.Parallel()
	data, err := archive(t, &blob.LostError{}, "one", "half", "lost", "two", "three")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := Verify(bytes.NewReader(data), nil); err != nil || got.Blobs != 3 || got.Skipped != 2 {
		t.Errorf("got %+v, %v", got, err)
	}
	if _, err := archive(t, &blob.RemoteError{Cause: io.ErrClosedPipe}, "one", "half"); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("an outage of the blob store gives %v", err)
	}
}

func TestVerifyNoticesEveryChangedByteAndEveryCut(t *testing.T) {
	t.Parallel()
	data, err := archive(t, nil, "one", "lost")
	if err != nil {
		t.Fatal(err)
	}
	const padding = 3*512 - crc32.Size // what tar puts after the end marker
	for i := 0; i < len(data)-padding; i += 5 {
		changed := slices.Clone(data)
		changed[i] ^= 1
		for name, damaged := range map[string][]byte{"change": changed, "cut": data[:i]} {
			if _, err := Verify(bytes.NewReader(damaged), nil); err == nil {
				t.Fatalf("a %s at byte %d of %d goes unnoticed", name, i, len(data))
			}
		}
	}
}

func TestNamesAreBoundedAndFallBackToDigests(t *testing.T) {
	t.Parallel()
	skipped := make([]blob.Digest, 3*maxNames)
	for want, describe := range map[string]func(context.Context, []blob.Digest) ([]string, error){
		skipped[0].String(): func(context.Context, []blob.Digest) ([]string, error) { return []string{"x"}, io.ErrClosedPipe },
		strings.Repeat("x", maxName): func(context.Context, []blob.Digest) ([]string, error) {
			return slices.Repeat([]string{strings.Repeat("x", 2*maxName)}, 2*maxNames), nil
		},
	} {
		if got, more := (&Writer{Describe: describe}).names(t.Context(), skipped); !more || len(got) != maxNames || got[0] != want {
			t.Errorf("got %d names such as %.80q, want %.80q", len(got), got[0], want)
		}
	}
}

func TestRetention(t *testing.T) {
	t.Parallel()
	// Oldest first: g is good, s has skipped data, f has failed, and r is running. Two are kept.
	for files, want := range map[string]string{
		"gg": "gg", "gggg": "--gg", "ggr": "ggr", "ggff": "gg--", "gssss": "g--ss", "ggsfsr": "ggs-sr", "gsgsg": "--g-g",
	} {
		row := &clusterpb.Backups{Schedule: &clusterpb.BackupSchedule{Keep: 2}}
		for i, kind := range files {
			f := &clusterpb.BackupFile{Name: fmt.Sprint(i), Finished: kind == 'g' || kind == 's', Skipped: map[rune]int64{'s': 1}[kind]}
			if row.Files = append(row.Files, f); kind == 'r' {
				row.Attempt = f
			}
		}
		got := []byte(files)
		for _, name := range expired(row) {
			got[name[0]-'0'] = '-'
		}
		if string(got) != want {
			t.Errorf("of %s, retention keeps %s, want %s", files, got, want)
		}
	}
}

func TestBackupsWithoutSecretsDoNotDisplaceTheLastGoodOne(t *testing.T) {
	t.Parallel()
	row := &clusterpb.Backups{Schedule: &clusterpb.BackupSchedule{Destination: "/backups", Keep: 2}, LastGood: &clusterpb.BackupFile{Name: "/backups/1"}}
	for i := range 5 {
		row.Files = append(row.Files, &clusterpb.BackupFile{Name: fmt.Sprint(i), Finished: true})
	}
	if got := expired(row); !slices.Equal(got, []string{"2", "0"}) {
		t.Errorf("retention deletes %v", got)
	}
}

func TestNextBackup(t *testing.T) {
	t.Parallel()
	now := time.UnixMilli(1e12)
	for _, tc := range []struct {
		name      string
		ago, want time.Duration
		failures  uint32
	}{
		{name: "on time", ago: time.Hour, want: 23 * time.Hour},
		{name: "missed", ago: 100 * time.Hour},
		{name: "the clock was ahead", ago: -time.Hour},
		{name: "first retry", failures: 1, want: minRetry},
		{name: "long outage", failures: 1000, want: maxRetry},
	} {
		row := &clusterpb.Backups{
			Schedule: &clusterpb.BackupSchedule{EveryMs: 24 * 3600e3}, Failures: tc.failures,
			Attempt: &clusterpb.BackupFile{StartedUnixMs: now.Add(-tc.ago).UnixMilli(), Finished: true},
		}
		if got := next(row, now).Sub(now); got != tc.want {
			t.Errorf("%s: the next backup starts in %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestGuardAbandonsWorkThatHangs(t *testing.T) {
	t.Parallel()
	testenv.FakeTime(t, func(t *testing.T) {
		g, mount := &guard{stall: time.Minute}, make(chan struct{})
		hang := func(context.Context, func()) error { <-mount; return nil }
		for _, want := range []string{"no progress for 1m", "has not returned yet"} {
			if err := g.run(t.Context(), hang); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
		close(mount)
		synctest.Wait()
		if err := g.run(t.Context(), func(_ context.Context, progress func()) error {
			for range 10 {
				<-time.After(50 * time.Second)
				progress()
			}
			return nil
		}); err != nil {
			t.Errorf("slow work fails with %v", err)
		}
	})
}

func TestDirectoryLeavesTheNodeItsDisk(t *testing.T) {
	t.Parallel()
	d := directory{path: t.TempDir(), dataDir: t.TempDir(), lowOnSpace: func() bool { return true }}
	if err := markDirectory(d.path); err != nil {
		t.Fatal(err)
	}
	err := d.put(t.Context(), "backup", func(w io.Writer) error { _, err := w.Write(make([]byte, fsync.EveryBytes)); return err })
	if left, _ := os.ReadDir(d.path); !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), makeRoom) || len(left) != 1 { // the marker
		t.Errorf("got %v, and the files %v", err, left)
	}
}

func TestDownloadFailsWhereverItIsCut(t *testing.T) {
	t.Parallel()
	whole, err := archive(t, nil, "one")
	if err != nil {
		t.Fatal(err)
	}
	download := func(content []byte) error {
		_, _, err := Summarize(io.Discard, func(w io.Writer) error {
			_, err := w.Write(content)
			return err
		})
		return err
	}
	if err := download(whole); err != nil {
		t.Fatal(err)
	}
	for size := range whole {
		if err := download(whole[:size]); !errors.Is(err, ErrIncomplete) {
			t.Fatalf("%d of %d bytes: got %v", size, len(whole), err)
		}
	}
	if err := download(bytes.Replace(whole, []byte("one"), []byte("two"), 1)); !errors.Is(err, ErrIncomplete) {
		t.Errorf("with a changed blob: got %v", err)
	}
}

func TestAnotherFormatIsNotReportedAsDamage(t *testing.T) {
	t.Parallel()
	for _, other := range []string{"3", "99"} {
		var b bytes.Buffer
		if err := addBytes(tar.NewWriter(&b), entryFormat, []byte(other+"\n")); err != nil {
			t.Fatal(err)
		}
		_, err := Verify(&b, nil)
		if err == nil || errors.Is(err, ErrIncomplete) || !strings.Contains(err.Error(), "has format "+other) {
			t.Errorf("got %v, want an error that names the format", err)
		}
	}
}
