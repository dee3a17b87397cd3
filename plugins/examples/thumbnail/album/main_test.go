package main

import (
	"image"
	"testing"
)

func TestCheckRefusesAnotherPhotographsThumbnail(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := makeAlbum("../testdata/photo.jpg", "2", dir); err != nil {
		t.Fatal(err)
	}
	if checkAlbum(dir, t.TempDir()) == nil || checkAlbum(dir, dir) == nil {
		t.Error("missing or unscaled thumbnails pass")
	}
	photo, _ := read(dir + "/001.jpg")
	other, _ := read(dir + "/002.jpg")
	corner := other.SubImage(image.Rectangle{Max: photo.Bounds().Size().Div(4)}).(*image.YCbCr)
	if resembles(corner, photo) {
		t.Error("a part of another photograph passes")
	}
}
