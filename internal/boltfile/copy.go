package boltfile

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"math"
)

const (
	// metaPages is the number of meta pages at the start of a file.
	metaPages = 2
	// noFreelist in a meta page makes bbolt find the free pages by itself.
	noFreelist = math.MaxUint64
	// copyBuffer is the size of Copy's writes.
	copyBuffer = 256 << 10
)

// Copy writes a database of size bytes that has only the pages in use, so none of the deleted
// data in free pages. Walk must have succeeded. Unlike bbolt.Compact, Copy needs no disk space:
// it keeps the pages in order and only renumbers them.
func (v *Verifier) Copy(to io.Writer, size int64) error {
	numbers := make([]uint64, v.pages)
	used := uint64(metaPages)
	for id, seen := range v.seen {
		if seen {
			numbers[id] = used
			used++
		}
	}
	pages := uint64(size) / v.pageSize
	if used > pages {
		return fmt.Errorf("copy %s: it uses %d pages instead of %d", v.file.Name(), used, pages)
	}
	w := bufio.NewWriterSize(to, copyBuffer) // keeps its first error for Flush
	for id := range uint64(metaPages) {
		_, _ = w.Write(v.newMeta(commit{txid: id, root: numbers[v.root], pages: used, freelist: noFreelist}))
	}
	page := make([]byte, v.pageSize)
	for id := uint64(metaPages); id < v.pages; id++ {
		if !v.seen[id] {
			continue
		}
		var err error
		if page, err = v.readPage(page, id); err != nil {
			return err
		}
		if !renumber(page, numbers) {
			return v.invalid(id, "element")
		}
		if _, err := w.Write(page); err != nil {
			return err
		}
		id += u32(page[12:])
	}
	for range pages - used {
		_, _ = w.Write(make([]byte, v.pageSize))
	}
	return w.Flush()
}

// commit is the part of a meta page that changes.
type commit struct{ txid, root, pages, freelist uint64 }

// newMeta returns a commit's meta page.
func (v *Verifier) newMeta(c commit) []byte {
	page := make([]byte, v.pageSize)
	order := binary.NativeEndian
	copy(page, v.meta)
	order.PutUint64(page, c.txid%metaPages)
	meta := page[pageHeader:]
	sum := fnv.New64a()
	order.PutUint64(meta[16:], c.root)
	order.PutUint64(meta[32:], c.freelist)
	order.PutUint64(meta[40:], c.pages)
	order.PutUint64(meta[48:], c.txid)
	_, _ = sum.Write(meta[:metaSize-8])
	order.PutUint64(meta[metaSize-8:], sum.Sum64())
	return page
}

// renumber replaces a page's own number and those that it refers to. It reports false if the page
// has been damaged since Walk read it.
func renumber(page []byte, numbers []uint64) bool {
	fields := [][]byte{page}
	for i := range u16(page[10:]) {
		switch e := element(page, i); {
		case e.key == nil:
			return false
		case u16(page[8:]) == branchPage:
			fields = append(fields, page[pageHeader+i*elementSize+8:])
		case e.flags == bucketValue && len(e.value) == bucketHeader:
			fields = append(fields, e.value)
		}
	}
	for _, field := range fields {
		if u64(field) >= uint64(len(numbers)) {
			return false
		}
		binary.NativeEndian.PutUint64(field, numbers[u64(field)])
	}
	return true
}
