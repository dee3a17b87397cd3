package archive

import (
	"errors"
	"io/fs"
	"testing"
	"testing/fstest"

	"github.com/covey-dev/covey/internal/errdefs"
)

func TestCheckLinksRefusesMoreLinksThanItMayHold(t *testing.T) {
	t.Parallel()
	link := &fstest.MapFile{Mode: fs.ModeSymlink, Data: []byte("file")}
	root := fstest.MapFS{"file": {}, "a": link, "b": link}
	if err := CheckLinks(root, 2); err != nil {
		t.Errorf("at the limit: %v", err)
	}
	if err := CheckLinks(root, 1); !errors.Is(err, errdefs.ErrTooLarge) {
		t.Errorf("above the limit: %v", err)
	}
}
