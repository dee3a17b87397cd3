package boltfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"os"
	"syscall"

	"go.etcd.io/bbolt"
)

// freelistPage is the kind of page that lists the free ones.
const freelistPage = 0x10

// Prepare checks a closed file with verify, which must call Walk or Scan, and stores the free pages
// that it has found. bbolt would otherwise read the whole tree again to find them. Its first commit
// drops the list, and Prepare never trusts a stored one.
func Prepare(path string, verify func(*Verifier) error) error {
	v, err := NewVerifier(path, 0)
	if err != nil {
		return err
	}
	defer v.Close()
	unlock, err := lockShared(path)
	if err != nil {
		return err
	}
	defer unlock()
	if err := v.readMeta(); err != nil { // the previous owner may have committed meanwhile
		return err
	}
	if err := verify(v); err != nil {
		return err
	}
	file, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(v.storeFreelist(file), file.Close())
}

// lockShared takes the lock of a file as a reader, which reads only the meta pages.
func lockShared(path string) (unlock func(), _ error) {
	var file *os.File
	open := func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
		file, err = os.OpenFile(name, flag, mode)
		return file, err
	}
	db, err := bbolt.Open(path, 0o600, &bbolt.Options{ReadOnly: true, Timeout: Options().Timeout, OpenFile: open})
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", path, err)
	}
	return func() {
		// bbolt only closes a reader's file. A child that has yet to exec would keep the lock from the next writer.
		_ = syscall.Flock(int(file.Fd()), syscall.LOCK_UN)
		_ = db.Close() // read-only
	}, nil
}

// storeFreelist commits as bbolt does: it syncs new pages, and then replaces the older meta page.
func (v *Verifier) storeFreelist(file *os.File) error {
	write := func(data []byte, id uint64) error {
		if _, err := file.WriteAt(data, int64(id*v.pageSize)); err != nil {
			return err
		}
		return file.Sync()
	}
	next := commit{txid: u64(v.meta[pageHeader+48:]) + 1, root: v.root, pages: v.pages, freelist: noFreelist}
	list := v.encodeFreelist(v.pages)
	if err := write(list, v.pages); err == nil { // on a full disk, bbolt does without
		next.freelist = v.pages
		next.pages += uint64(len(list)) / v.pageSize
	}
	return write(v.newMeta(next), next.txid%metaPages)
}

// encodeFreelist returns whole pages that list those that Walk has not seen.
func (v *Verifier) encodeFreelist(id uint64) []byte {
	order := binary.NativeEndian
	list := make([]byte, pageHeader+8)
	count := uint64(0)
	for free := uint64(metaPages); free < v.pages; free++ {
		if !v.seen[free] {
			list = order.AppendUint64(list, free)
			count++
		}
	}
	span := (uint64(len(list)) + v.pageSize - 1) / v.pageSize
	order.PutUint64(list, id)
	order.PutUint16(list[8:], freelistPage)
	order.PutUint16(list[10:], math.MaxUint16) // says that the count follows the header
	order.PutUint32(list[12:], uint32(span-1))
	order.PutUint64(list[pageHeader:], count)
	return append(list, make([]byte, span*v.pageSize-uint64(len(list)))...)
}
