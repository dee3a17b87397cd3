// Command album makes many different photographs from one, and checks their thumbnails. The demo and the tutorial use it.
//
//	album make PHOTO COUNT FOLDER
//	album check FOLDER THUMBNAILS
package main

import (
	"bytes"
	"errors"
	"fmt"
	"image"
	"image/jpeg"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"

	"golang.org/x/sync/errgroup"
)

const (
	// grid is how many cells of each row and column are compared.
	grid = 4
	// tolerance is how far the mean of a cell's color channel may be off, of 255.
	tolerance = 6
)

func main() {
	err := errors.New("usage: album make PHOTO COUNT FOLDER, or album check FOLDER THUMBNAILS")
	switch args := os.Args[1:]; {
	case len(args) == 4 && args[0] == "make":
		err = makeAlbum(args[1], args[2], args[3])
	case len(args) == 3 && args[0] == "check":
		err = checkAlbum(args[1], args[2])
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "album:", err)
		os.Exit(1)
	}
}

// makeAlbum writes random crops of a photograph. They are the same each time.
func makeAlbum(photo, count, folder string) error {
	n, err := strconv.Atoi(count)
	if err != nil {
		return fmt.Errorf("read the count: %w", err)
	}
	whole, err := read(photo)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o755); err != nil {
		return err
	}
	size := whole.Bounds().Size()
	err = each(n, func(i int) error {
		random := rand.New(rand.NewPCG(uint64(i), 0))
		crop := image.Rect(0, 0, size.X/3+random.IntN(size.X/4), size.Y/3+random.IntN(size.Y/4))
		crop = crop.Add(image.Pt(random.IntN(size.X-crop.Dx()), random.IntN(size.Y-crop.Dy())))
		var encoded bytes.Buffer
		if err := jpeg.Encode(&encoded, whole.SubImage(crop), nil); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(folder, fmt.Sprintf("%03d.jpg", i+1)), encoded.Bytes(), 0o644)
	})
	if err == nil {
		fmt.Printf("made %d photographs in %s\n", n, folder)
	}
	return err
}

// checkAlbum fails unless each photograph has a smaller picture with its name, its shape and its colors.
func checkAlbum(folder, thumbnails string) error {
	photos, err := os.ReadDir(folder)
	if err != nil {
		return err
	}
	err = each(len(photos), func(i int) error {
		name := photos[i].Name()
		large, badPhoto := read(filepath.Join(folder, name))
		small, badThumbnail := read(filepath.Join(thumbnails, name))
		if err := errors.Join(badPhoto, badThumbnail); err != nil {
			return err
		} else if !resembles(small, large) {
			return fmt.Errorf("%s is not the thumbnail of its photograph", filepath.Join(thumbnails, name))
		}
		return nil
	})
	if err == nil {
		fmt.Printf("each of the %d photographs has its own thumbnail\n", len(photos))
	}
	return err
}

func each(n int, do func(i int) error) error {
	var group errgroup.Group
	group.SetLimit(runtime.NumCPU())
	for i := range n {
		group.Go(func() error { return do(i) })
	}
	return group.Wait()
}

func read(path string) (*image.YCbCr, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	decoded, err := jpeg.Decode(bytes.NewReader(data))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	picture, ok := decoded.(*image.YCbCr)
	if !ok {
		return nil, fmt.Errorf("%s is not a color photograph", path)
	}
	return picture, nil
}

func resembles(small, large *image.YCbCr) bool {
	s, l := small.Bounds().Size(), large.Bounds().Size()
	if s.X >= l.X || math.Abs(float64(s.Y)-float64(s.X*l.Y)/float64(l.X)) > 2 {
		return false
	}
	want := means(large)
	for i, got := range means(small) {
		if math.Abs(got-want[i]) > tolerance {
			return false
		}
	}
	return true
}

// means returns the three channels of each cell, from a sample of its pixels.
func means(picture *image.YCbCr) (sums [grid * grid * 3]float64) {
	const perCell = 24 // in each direction
	const samples = grid * perCell
	size := picture.Bounds().Size()
	for y := range samples {
		for x := range samples {
			c := picture.YCbCrAt((2*x+1)*size.X/(2*samples), (2*y+1)*size.Y/(2*samples))
			cell := 3 * (y/perCell*grid + x/perCell)
			for channel, value := range []uint8{c.Y, c.Cb, c.Cr} {
				sums[cell+channel] += float64(value) / (perCell * perCell)
			}
		}
	}
	return sums
}
