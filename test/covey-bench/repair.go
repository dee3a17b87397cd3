package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// repairBytes is the size of each object.
	repairBytes = 100_000
	// repairCopiers is how many files a node copies at once.
	repairCopiers = 16
)

// repair measures how fast the objects of one node get their second copy on a node that joins. The
// references copy the same files to the same disk, with an fsync each.
func (b *bench) repair(ctx context.Context) error {
	on := b.cluster
	objects := b.plan.objects
	if err := on.createQueue(ctx, "unused"); err != nil { // this waits for the events group
		return err
	}
	if _, err := on.client.PutSource(ctx, "default", "bucket", "files", wire.SourceSpec{}, 0); err != nil {
		return err
	}
	random := make([]byte, repairBytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	_, err := timeEach(objects, 16, func(i int) error {
		data := binary.BigEndian.AppendUint64(bytes.Clone(random[8:]), uint64(i))
		open := func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data)), nil }
		return on.client.PutObject(ctx, "default", "files", fmt.Sprint(i), "", open, repairBytes)
	})
	if err != nil {
		return err
	}
	files, _ := filepath.Glob(filepath.Join(on.members[0].dir, "blobs", "objects", "*", "*")) // the pattern is valid
	var rows []row
	add := func(name, note string, took time.Duration) {
		r := row{Name: name, Bytes: repairBytes, Unit: "files/s", Value: float64(len(files)) / took.Seconds(), note: note}
		rows = append(rows, r)
		rows[len(rows)-1].Ratio = r.Value / rows[0].Value
	}
	for _, copiers := range []int{1, repairCopiers} {
		dir, err := os.MkdirTemp(on.dir, "")
		if err != nil {
			return err
		}
		took, err := timeEach(len(files), copiers, func(i int) error { return copyDurably(files[i], dir) })
		if err != nil {
			return err
		}
		add(fmt.Sprint("copy_", copiers), fmt.Sprintf("%s files, %d at a time", count(len(files)), copiers), took)
	}
	started := time.Now()
	if err := on.grow(ctx, 2); err != nil {
		return err
	}
	err = await(ctx, b.plan.timeout, func() error {
		pause(ctx, 250*time.Millisecond) // asking costs CPU too
		s, err := on.client.Status(ctx)
		if err == nil && (s.Data == nil || s.Data.Copies < 2 || s.Data.UnderReplicated > 0) {
			err = errors.New(s.Data.String())
		}
		return err
	})
	if err == nil {
		add("repair", "from the start of a second node until the status counts two copies of each", time.Since(started))
		b.report.add(rows...)
	}
	return err
}

// timeEach calls do for each index, some at a time.
func timeEach(n, concurrency int, do func(int) error) (time.Duration, error) {
	started := time.Now()
	all, failed := errgroup.WithContext(context.Background())
	all.SetLimit(concurrency)
	for i := 0; i < n && failed.Err() == nil; i++ {
		all.Go(func() error { return do(i) })
	}
	err := all.Wait()
	return time.Since(started), err
}

func copyDurably(path, dir string) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	f, err := os.Create(filepath.Join(dir, filepath.Base(path)))
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}
