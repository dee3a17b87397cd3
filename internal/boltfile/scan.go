package boltfile

import (
	"bufio"
	"bytes"
	"context"
	"io"
	"math"

	"github.com/covey-dev/covey/internal/integrity"
)

const (
	// scanWindow is the most that Scan holds in memory. It leaves larger pages to Walk.
	scanWindow = 4 << 20
	// scanRead is the size of its reads, which fits a CPU's cache.
	scanRead = 256 << 10
	// maxChildrenPerPage bounds what the stale branches in free pages can add to its memory.
	maxChildrenPerPage = 4
)

// Checksums lets Scan check a value before it knows the value's place in the tree.
type Checksums struct {
	// Buckets names up to 256 buckets.
	Buckets []string
	// Check returns the checksum of a value that is intact and belongs to Buckets[bucket]. If it
	// returns false for every bucket, Walk reads the value's page again and visits it.
	Check func(bucket int, key, value []byte) (sum uint64, ok bool)
}

// outline is what Scan remembers of a file: about 24 bytes for each page.
type outline struct {
	Checksums
	pages    []pageOutline
	children []child
	bucket   int    // of the previous leaf, which the next one often shares
	sum      uint64 // of the leaves that Walk has accepted
}

// pageOutline describes a page that is valid by itself. It may be a free one.
type pageOutline struct {
	// data is a leaf's sum. For a branch it locates the children: their offset above their count.
	data     uint64
	first    uint32 // the checksum of its first key
	overflow uint16
	kind     uint8 // 0 if the page is not valid
	bucket   uint8
}

type child struct{ id, first uint32 }

// Scan is like Walk, but reads the file in order, which is many times faster from a cold cache. It
// visits only the few values that share a page with one that c declines, or belong to a tiny bucket,
// and returns the sum of all other values' checksums.
//
// The caller must compare that sum with a stored one. Scan does not keep the keys, so only the sum
// reveals a stale page whose keys overlap those of the next.
func (v *Verifier) Scan(ctx context.Context, c Checksums, visit Visitor) (sum uint64, _ error) {
	v.outline = outline{Checksums: c, pages: make([]pageOutline, v.pages)}
	defer func() { v.outline = outline{} }()
	size := int64(v.pages * v.pageSize)
	file := bufio.NewReaderSize(shortReads{io.NewSectionReader(v.file, v.offset, size)}, int(min(size, scanWindow)))
	// A free page may claim overflow pages that are in use again, so each one gets a look.
	for id := range v.pages {
		if err := ctx.Err(); err != nil {
			return 0, err
		}
		if err := v.scanPage(file, id); err != nil {
			break // Walk reports it, unless the unreadable page is free
		}
	}
	err := v.Walk(visit)
	return v.outline.sum, err
}

// shortReads reads at most scanRead bytes at a time.
type shortReads struct{ io.Reader }

// Read implements io.Reader.
func (r shortReads) Read(p []byte) (int, error) { return r.Reader.Read(p[:min(len(p), scanRead)]) }

// scanPage outlines the page at the reader's position, and advances by one page.
func (v *Verifier) scanPage(file *bufio.Reader, id uint64) error {
	header, err := file.Peek(pageHeader)
	if err != nil {
		return err
	}
	span := u32(header[12:]) + 1
	if u64(header) == id && id+span <= v.pages && span*v.pageSize <= scanWindow {
		page, err := file.Peek(int(span * v.pageSize))
		if err != nil {
			return err
		}
		v.outline.add(id, page)
	}
	_, err = file.Discard(int(v.pageSize))
	return err
}

// add records a page if it is valid.
func (o *outline) add(id uint64, page []byte) {
	kind := u16(page[8:])
	if kind != leafPage && kind != branchPage || !sorted(page) {
		return
	}
	describe := o.sumLeaf
	if kind == branchPage {
		describe = o.addChildren
	}
	if data, ok := describe(page); ok {
		o.pages[id] = pageOutline{
			data: data, first: keySum(element(page, 0).key), overflow: uint16(u32(page[12:])), kind: uint8(kind), bucket: uint8(o.bucket),
		}
	}
}

// sorted reports whether a page has elements, none of them a bucket, with ascending keys.
func sorted(page []byte) bool {
	var previous []byte
	for i := range u16(page[10:]) {
		e := element(page, i)
		if e.flags != 0 || bytes.Compare(previous, e.key) >= 0 {
			return false
		}
		previous = e.key
	}
	return previous != nil
}

// sumLeaf finds a leaf's bucket, and adds up the checksums of its values.
func (o *outline) sumLeaf(page []byte) (sum uint64, ok bool) {
	for range o.Buckets {
		if sum, ok := o.sumInBucket(page); ok {
			return sum, true
		}
		o.bucket = (o.bucket + 1) % len(o.Buckets)
	}
	return 0, false
}

func (o *outline) sumInBucket(page []byte) (sum uint64, ok bool) {
	for i := range u16(page[10:]) {
		e := element(page, i)
		one, ok := o.Check(o.bucket, e.key, e.value)
		if !ok {
			return 0, false
		}
		sum += one
	}
	return sum, true
}

func (o *outline) addChildren(page []byte) (location uint64, ok bool) {
	offset := uint64(len(o.children))
	count := u16(page[10:])
	if len(o.children) > maxChildrenPerPage*len(o.pages) {
		return 0, false
	}
	for i := range count {
		e := element(page, i)
		if e.child > math.MaxUint32 {
			return 0, false
		}
		o.children = append(o.children, child{uint32(e.child), keySum(e.key)})
	}
	return offset<<16 | count, true
}

// walkOutline is walk for a page that Scan has checked.
func (v *Verifier) walkOutline(id uint64, in subtree) error {
	o := &v.outline
	page := o.pages[id]
	if err := v.claim(id, uint64(page.overflow)); err != nil {
		return err
	}
	if in.hasFirst && page.first != in.first {
		return v.invalid(id, "key")
	}
	if page.kind == leafPage {
		if o.Buckets[page.bucket] != string(in.bucket) {
			return v.invalid(id, "bucket")
		}
		o.sum += page.data
		return nil
	}
	for _, c := range o.children[page.data>>16:][:uint16(page.data)] {
		if err := v.walk(uint64(c.id), subtree{bucket: in.bucket, hasFirst: true, first: c.first}); err != nil {
			return err
		}
	}
	return nil
}

func keySum(key []byte) uint32 { return integrity.Sum(0, key) }
