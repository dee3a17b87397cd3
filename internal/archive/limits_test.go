package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"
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

func TestChainOfLongLinksIsRefused(t *testing.T) {
	t.Parallel()
	links := map[string]string{}
	for i := range maxHops {
		links[fmt.Sprint(i)] = fmt.Sprint(i+1, strings.Repeat("/a", 500))
	}
	if err := checkLink(links, "0"); !errors.Is(err, ErrRefused) {
		t.Errorf("the whole chain: %v", err)
	}
	if err := checkLink(links, fmt.Sprint(maxHops-2)); err != nil {
		t.Errorf("its last two links: %v", err)
	}
}
