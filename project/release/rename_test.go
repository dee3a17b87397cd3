package release

import (
	"testing"

	"github.com/covey-dev/covey/node/client/wire"
	"github.com/covey-dev/covey/project"
	"github.com/covey-dev/covey/test/testenv"
)

func TestWhichFunctionsMayHaveBeenRenamed(t *testing.T) {
	t.Parallel()
	top := project.RealPath(testenv.Tree(t, map[string]string{"new/covey.yaml": "", "other/covey.yaml": "", "moved/cache": ""}))
	plain := place{host: "laptop", dir: top + "/new", marker: "covey.yaml"}
	named, clone := plain, plain
	named.named = true
	clone.repository, clone.top = "ann/shop", top
	for name, c := range map[string]struct {
		here place
		old  wire.Predecessor
		want bool
	}{
		"the same folder":                    {plain, wire.Predecessor{Folder: "laptop:" + top + "/new"}, true},
		"one folder for several names":       {named, wire.Predecessor{Folder: "laptop:" + top + "/new"}, false},
		"the same, with the same events":     {named, wire.Predecessor{Folder: "laptop:" + top + "/new", SameEvents: true}, true},
		"a neighbor":                         {plain, wire.Predecessor{Folder: "laptop:" + top + "/other", SameEvents: true}, false},
		"a copy":                             {plain, wire.Predecessor{Folder: "laptop:" + top + "/other", SameEvents: true, Identical: true}, true},
		"a folder that has moved":            {plain, wire.Predecessor{Folder: "laptop:" + top + "/moved", SameEvents: true}, true},
		"another machine":                    {plain, wire.Predecessor{Folder: "server:" + top + "/other", SameEvents: true}, true},
		"an unknown folder":                  {plain, wire.Predecessor{SameEvents: true}, true},
		"an unknown folder, other events":    {plain, wire.Predecessor{}, false},
		"the same folder of another clone":   {clone, wire.Predecessor{Project: "ann/shop:new", Folder: "ci:/build/new"}, true},
		"a neighbor in another clone":        {clone, wire.Predecessor{Project: "ann/shop:other", Folder: "ci:/build/other", SameEvents: true}, false},
		"a folder that a commit has moved":   {clone, wire.Predecessor{Project: "ann/shop:moved", SameEvents: true}, true},
		"a folder of a different repository": {clone, wire.Predecessor{Project: "bob/blog:new", SameEvents: true}, false},
	} {
		if got := c.here.mayHaveBeen(c.old); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
