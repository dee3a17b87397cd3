package backup

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/covey-dev/covey/cluster/blob"
	"github.com/covey-dev/covey/cluster/raftlog"
	"github.com/covey-dev/covey/cluster/state"
	"github.com/covey-dev/covey/events/eventspb"
	"github.com/covey-dev/covey/events/store"
)

// itemValue and itemBlob belong to the only item of eventsCopy.
const itemValue, itemBlob = "the item's value", "the item's blob"

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// eventsCopy returns an event store as its leader sends it.
func eventsCopy(t *testing.T) []byte {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "events.db"))
	check(t, err)
	put := &eventspb.Put{Keyspace: "t", Key: "k", Value: []byte(itemValue), Blobs: []string{fmt.Sprintf("%x", sha256.Sum256([]byte(itemBlob)))}}
	_, err = st.Apply([]store.Entry{{Index: 1, Txns: []*eventspb.Txn{{Puts: []*eventspb.Put{put}}}}})
	check(t, err)
	sent := bytes.NewBufferString("coveyst1\x00\x00\x00\x00\x00\x00\x00\x01")
	_, err = st.WriteTo(sent)
	check(t, err, st.Close())
	return sent.Bytes()
}

// archiveEvents writes a backup of an event store that references itemBlob. It calls verifying while
// it verifies the scratch file.
func archiveEvents(t *testing.T, sent []byte, verifying func(scratch *os.File)) ([]byte, error) {
	t.Helper()
	scratch, err := os.CreateTemp(t.TempDir(), "")
	check(t, err)
	defer scratch.Close()
	var snapshot, b bytes.Buffer
	sum := crc32.NewIEEE()
	out := tar.NewWriter(io.MultiWriter(&b, sum))
	check(t, state.New().View().Snapshot(&snapshot), addBytes(out, entryFormat, fmt.Appendln(nil, format)), addBytes(out, entryState, snapshot.Bytes()))
	fetch := func(w io.Writer) error { _, err := w.Write(sent); return err }
	var referenced []string
	if err := addEvents(out, scratch, fetch, func(hex string) {
		referenced = append(referenced, hex)
		verifying(scratch)
	}); err != nil {
		return nil, err
	}
	for _, hex := range referenced {
		check(t, addBytes(out, entryBlobs+blob.DigestPrefix+hex, []byte(itemBlob)))
	}
	check(t, writeEnd(out, sum, Summary{Blobs: len(referenced)}))
	return b.Bytes(), nil
}

// A scheduled backup has no room to verify the event store a second time.
func TestEventStoreThatWasWrittenWithoutAnErrorRestores(t *testing.T) {
	t.Parallel()
	intact := eventsCopy(t)
	value := bytes.Index(intact, []byte(itemValue))
	changed := func(at int) []byte {
		b := bytes.Clone(intact)
		b[at] ^= 1
		return b
	}
	for _, tc := range []struct {
		name string
		// sent arrives from the leader, and the disk turns it into stored once it has been verified.
		sent, stored []byte
		good         bool
	}{
		{name: "intact", sent: intact, stored: intact, good: true},
		{name: "value arrives damaged", sent: changed(value), stored: changed(value)},
		{name: "header arrives damaged", sent: changed(0), stored: changed(0)},
		{name: "arrives cut", sent: intact[:value], stored: intact[:value]},
		{name: "value is damaged later", sent: intact, stored: changed(value)},
		{name: "meta page is damaged later", sent: intact, stored: changed(raftlog.HeaderSize)},
		{name: "cut later", sent: intact, stored: intact[:value]},
	} {
		t.Run(tc.name, func(t *testing.T) {
			data, err := archiveEvents(t, tc.sent, func(scratch *os.File) { check(t, os.WriteFile(scratch.Name(), tc.stored, 0o600)) })
			if err == nil {
				_, err = verify(bytes.NewReader(data), "", nil)
			}
			if good := err == nil; good != tc.good {
				t.Errorf("a scheduled backup ends with the error %v", err)
			}
			if _, err := Verify(bytes.NewReader(data), nil); (err == nil) != tc.good {
				t.Errorf("a restore ends with the error %v", err)
			}
		})
	}
}
