package state

import (
	"bufio"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"hash"
	"io"
	"iter"

	"google.golang.org/protobuf/encoding/protodelim"
	"google.golang.org/protobuf/proto"

	"github.com/covey-dev/covey/cluster/clusterpb"
)

// snapshotFormat is the newest stream format that this build reads, and the
// one that it writes.
const snapshotFormat = 1

// maxRecordBytes limits the allocation that a corrupt length can cause.
const maxRecordBytes = 32 << 20

// Snapshot writes a header, the records in a fixed order, and a trailer with their
// count and SHA-256. Equal views produce identical bytes.
func (v *View) Snapshot(w io.Writer) error { return v.write(w, v.recordsWithAudit) }

func (v *View) write(w io.Writer, records iter.Seq[*clusterpb.SnapshotRecord]) error {
	buf := bufio.NewWriter(w)
	s := &snapshotWriter{w: buf, sum: sha256.New()}
	s.put(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Header{Header: &clusterpb.SnapshotHeader{
		Format: snapshotFormat, Features: v.features, ClusterId: string(v.clusterID),
		Index: uint64(v.index), TimeUnixMs: v.timeMs, EventsBootstrapNode: string(v.eventsBootstrapNode), Network: v.network,
		SharedLayer: v.sharedLayer, Advisories: v.advisories, SealingKey: v.sealingKey, BlobStore: v.blobStore, Voters: v.voters,
		Authority: v.authority, GossipKey: v.gossipKey,
	}}})
	// The header does not count as a record.
	s.records = 0
	for rec := range records {
		s.put(rec)
	}
	s.put(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Trailer{Trailer: &clusterpb.SnapshotTrailer{
		Records: s.records, Sha256: s.sum.Sum(nil),
	}}})
	if err := errors.Join(s.err, buf.Flush()); err != nil {
		return fmt.Errorf("write state snapshot: %w", err)
	}
	return nil
}

// Hash returns the hex SHA-256 of the view's snapshot, with a summary in place of the audit
// log. Replicas at the same index have the same hash. It is expensive.
func (v *View) Hash() string {
	sum := sha256.New()
	// Writing to a hash cannot fail, and decoded messages can always be re-encoded.
	if err := v.write(sum, v.hashedRecords); err != nil {
		panic(err)
	}
	sum.Write(v.auditSummary())
	return hex.EncodeToString(sum.Sum(nil))
}

// hashedRecords yields the records without the text of refusals, which a new build may reword.
func (v *View) hashedRecords(yield func(*clusterpb.SnapshotRecord) bool) {
	for rec := range v.records {
		if rec.GetOutcome().GetResult().GetRefusal() != nil {
			rec = proto.CloneOf(rec)
			rec.GetOutcome().GetResult().GetRefusal().Message = ""
		}
		if !yield(rec) {
			return
		}
	}
}

// records yields everything but header, trailer and audit log, table by table in key order.
func (v *View) records(yield func(*clusterpb.SnapshotRecord) bool) {
	for m := range all(v.members, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Member{Member: m.toPB()}}) {
			return
		}
	}
	for t := range all(v.removed, "") {
		p := &clusterpb.RemovedMember{Id: string(t.ID), Name: t.Name, RemovedUnixMs: millis(t.Removed)}
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Removed{Removed: p}}) {
			return
		}
	}
	for a := range all(v.apps, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_App{App: a.toPB()}}) {
			return
		}
	}
	for f := range all(v.functions, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Function{Function: f.toPB()}}) {
			return
		}
	}
	for r := range all(v.deleted, "") {
		p := &clusterpb.DeletedFunction{App: string(r.key.App), Name: string(r.key.Name), LastVersion: uint64(r.last)}
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Deleted{Deleted: p}}) {
			return
		}
	}
	v.smallRecords(yield)
}

// smallRecords yields the remaining tables.
func (v *View) smallRecords(yield func(*clusterpb.SnapshotRecord) bool) {
	for a := range all(v.assignments, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Assignment{Assignment: a.PB()}}) {
			return
		}
	}
	for r := range all(v.reservations, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Reservation{Reservation: r.toPB()}}) {
			return
		}
	}
	for e := range all(v.estimates, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Estimate{Estimate: e}}) {
			return
		}
	}
	for _, r := range v.allResources {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Resource{Resource: wrap(r)}}) {
			return
		}
	}
	for k := range all(v.tokens, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Token{Token: k.toPB()}}) {
			return
		}
	}
	for s := range all(v.usage, "") {
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Usage{Usage: s.toPB()}}) {
			return
		}
	}
	for m := range all(v.marks, "") {
		p := &clusterpb.UsageMark{Node: string(m.node), Boot: m.boot, Seq: m.seq}
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_UsageMark{UsageMark: p}}) {
			return
		}
	}
	for o := range all(v.recent, "") {
		p := &clusterpb.Outcome{Id: o.id, TimeUnixMs: o.timeMs, Result: o.result}
		if !yield(&clusterpb.SnapshotRecord{Record: &clusterpb.SnapshotRecord_Outcome{Outcome: p}}) {
			return
		}
	}
}

// snapshotWriter remembers the first error, so that callers check only once.
type snapshotWriter struct {
	w       io.Writer
	sum     hash.Hash
	records uint64
	err     error
}

// put writes one length-prefixed record. Deterministic encoding sorts map keys, so that
// equal states produce identical bytes.
func (s *snapshotWriter) put(rec *clusterpb.SnapshotRecord) {
	if s.err != nil {
		return
	}
	s.records++
	opts := protodelim.MarshalOptions{MarshalOptions: proto.MarshalOptions{Deterministic: true}}
	_, s.err = opts.MarshalTo(io.MultiWriter(s.w, s.sum), rec)
}
