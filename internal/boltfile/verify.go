package boltfile

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"io/fs"
	"os"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/covey-dev/covey/internal/integrity"
)

// The layout of version 2 of bbolt's file format.
const (
	pageHeader   = 16 // ID (8), flags (2), count (2), overflow (4)
	elementSize  = 16
	bucketHeader = 16 // root page (8), sequence (8)
	metaSize     = 64 // the last 8 bytes are a checksum
	branchPage   = 1
	leafPage     = 2
	metaPage     = 4
	bucketValue  = 1

	// maxPageBytes limits the allocation that a damaged page header can cause.
	maxPageBytes = 64 << 20
)

// Guard runs f, which uses the bbolt file at path, and reports a panic as damage. bbolt
// panics on an invalid page, and reading a truncated memory map raises SIGBUS. After
// that, the database may still hold its locks.
func Guard(path string, f func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if r := recover(); r != nil {
			err = integrity.Damaged(path, "%v (in %s)", r, panicSite())
		}
	}()
	return f()
}

// panicSite names the function that panicked, in case the cause is a bug after all.
func panicSite() string {
	callers := make([]uintptr, 16)
	frames := runtime.CallersFrames(callers[:runtime.Callers(3, callers)])
	for {
		if f, more := frames.Next(); !more || !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf("%s:%d", f.Function, f.Line)
		}
	}
}

// Visitor receives each value with its key and bucket. It must not retain them.
type Visitor func(bucket, key, value []byte) error

// Verifier checks the structure of a file without bbolt. bbolt trusts its pages, and
// both its Open and its Check panic in goroutines of their own, beyond Guard's reach.
type Verifier struct {
	file                  source
	offset                int64
	pageSize, pages, root uint64
	meta                  []byte // the start of the newer meta page

	visit   Visitor
	seen    []bool   // by page
	spare   [][]byte // page buffers to reuse
	outline outline  // set during Scan
}

// source is the part of an os.File that a Verifier uses.
type source interface {
	fs.File
	io.ReaderAt
	Name() string
}

// Verify checks a file that no one is writing to. visit may be nil.
func Verify(path string, visit Visitor) error {
	v, err := NewVerifier(path, 0)
	if err != nil {
		return err
	}
	defer v.Close()
	return v.Walk(visit)
}

// NewVerifier opens a file at its latest commit. No commit may be in progress. Later
// commits are safe if the caller holds a read transaction until Walk returns. The
// database starts offset bytes into the file.
func NewVerifier(path string, offset int64) (*Verifier, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, integrity.ReadError(path, err)
	}
	v := &Verifier{file: file, offset: offset}
	if err := v.readMeta(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return v, nil
}

// Close closes the file.
func (v *Verifier) Close() error { return v.file.Close() }

func u16(b []byte) uint64 { return uint64(binary.NativeEndian.Uint16(b)) }
func u32(b []byte) uint64 { return uint64(binary.NativeEndian.Uint32(b)) }
func u64(b []byte) uint64 { return binary.NativeEndian.Uint64(b) }

func (v *Verifier) invalid(page uint64, what string) error {
	return integrity.Damaged(v.file.Name(), "page %d has an invalid %s", page, what)
}

func (v *Verifier) read(b []byte, page uint64) error {
	_, err := v.file.ReadAt(b, v.offset+int64(page*v.pageSize))
	return integrity.ReadError(v.file.Name(), err)
}

// readMeta requires both meta pages to be valid. bbolt would silently fall back to the
// older one and lose a commit. A power cut cannot tear one, since it fits in a sector.
func (v *Verifier) readMeta() error {
	var newest uint64
	for id := range uint64(metaPages) {
		page := make([]byte, pageHeader+metaSize)
		if err := v.read(page, id); err != nil {
			return err
		}
		meta := page[pageHeader:]
		sum := fnv.New64a()
		_, _ = sum.Write(meta[:metaSize-8])
		if u64(page) != id || u16(page[8:]) != metaPage || sum.Sum64() != u64(meta[metaSize-8:]) {
			return v.invalid(id, "checksum")
		}
		if txid := u64(meta[48:]); txid >= newest {
			newest = txid
			v.pageSize = u32(meta[8:])
			v.root = u64(meta[16:])
			v.pages = u64(meta[40:])
			v.meta = page
		}
	}
	info, err := v.file.Stat()
	if err == nil && uint64(info.Size()-v.offset) < v.pages*v.pageSize {
		return integrity.Damaged(v.file.Name(), "it has %d of %d bytes", info.Size(), v.pages*v.pageSize)
	}
	return err
}

// Walk checks that the pages form a sorted tree, so that a search finds exactly the keys
// that visit receives. visit may be nil.
func (v *Verifier) Walk(visit Visitor) error {
	v.visit = visit
	v.seen = make([]bool, v.pages)
	return v.walk(v.root, subtree{})
}

// subtree describes the keys that a page must hold. Nil fields do not apply.
type subtree struct {
	bucket []byte
	// bbolt finds a page in its parent by its first key. This is that key's checksum.
	first    uint32
	hasFirst bool
	limit    []byte // exclusive
}

func (v *Verifier) walk(id uint64, in subtree) error {
	if id >= v.pages {
		return v.invalid(id, "number")
	}
	if v.outline.pages != nil && v.outline.pages[id].kind != 0 {
		return v.walkOutline(id, in)
	}
	if len(v.spare) == 0 {
		v.spare = append(v.spare, make([]byte, v.pageSize))
	}
	page, err := v.readPage(v.spare[len(v.spare)-1], id)
	if err != nil {
		return err
	}
	v.spare = v.spare[:len(v.spare)-1]
	defer func() { v.spare = append(v.spare, page) }()
	if err := v.claim(id, u32(page[12:])); err != nil {
		return err
	}
	return v.walkElements(id, page, in)
}

// claim marks a page and its overflow pages as used.
func (v *Verifier) claim(id, overflow uint64) error {
	for i := id; i <= id+overflow; i++ {
		if v.seen[i] {
			return v.invalid(i, "second reference")
		}
		v.seen[i] = true
	}
	return nil
}

// readPage reads a page with its overflow pages. It reuses buffer, which must hold one page.
func (v *Verifier) readPage(buffer []byte, id uint64) ([]byte, error) {
	page := buffer[:v.pageSize]
	if err := v.read(page, id); err != nil {
		return nil, err
	}
	overflow := u32(page[12:])
	if u64(page) != id || id+overflow >= v.pages || overflow*v.pageSize > maxPageBytes {
		return nil, v.invalid(id, "header")
	}
	page = append(page, make([]byte, overflow*v.pageSize)...)
	return page, v.read(page[v.pageSize:], id+1)
}

// walkElements checks a page, or a small bucket that is stored inline in page id.
func (v *Verifier) walkElements(id uint64, page []byte, in subtree) error {
	kind := u16(page[8:])
	count := u16(page[10:])
	if kind != leafPage && (kind != branchPage || count == 0) {
		return v.invalid(id, "header")
	}
	for i := range count {
		e := element(page, i)
		limit := in.limit
		if i+1 < count {
			limit = element(page, i+1).key
		}
		var err error
		switch {
		case len(e.key) == 0, limit != nil && bytes.Compare(e.key, limit) >= 0,
			i == 0 && in.hasFirst && keySum(e.key) != in.first:
			err = v.invalid(id, "key")
		case kind == branchPage:
			err = v.walk(e.child, subtree{bucket: in.bucket, hasFirst: true, first: keySum(e.key), limit: limit})
		case in.bucket == nil && e.flags == bucketValue:
			err = v.walkBucket(id, e)
		case in.bucket == nil || e.flags != 0: // Covey does not nest buckets
			err = v.invalid(id, "element")
		case v.visit != nil:
			err = v.visit(in.bucket, e.key, e.value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (v *Verifier) walkBucket(id uint64, e pageElement) error {
	switch {
	case len(e.value) == bucketHeader:
		return v.walk(u64(e.value), subtree{bucket: e.key})
	case len(e.value) >= bucketHeader+pageHeader && u64(e.value) == 0 && u64(e.value[bucketHeader:]) == 0:
		return v.walkElements(id, e.value[bucketHeader:], subtree{bucket: e.key})
	}
	return v.invalid(id, "bucket")
}

// pageElement has a child in a branch page, and a value and flags in a leaf.
type pageElement struct {
	key, value   []byte
	child, flags uint64
}

// element decodes a page's element i. Its key is nil if it lies outside the page.
func element(page []byte, i uint64) (e pageElement) {
	at := pageHeader + i*elementSize
	if at+elementSize > uint64(len(page)) {
		return e
	}
	var key, keySize, valueSize uint64
	b := page[at:]
	if u16(page[8:]) == branchPage {
		key = u32(b)
		keySize = u32(b[4:])
		e.child = u64(b[8:])
	} else {
		e.flags = u32(b)
		key = u32(b[4:])
		keySize = u32(b[8:])
		valueSize = u32(b[12:])
	}
	if value := key + keySize; value+valueSize <= uint64(len(b)) {
		e.key = b[key:value]
		e.value = b[value : value+valueSize]
	}
	return e
}
