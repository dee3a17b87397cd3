package release

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/covey-dev/covey/internal/setting"
	"github.com/covey-dev/covey/node/client/wire"
)

const (
	// minChecked is the size below which uploading is as quick a way to learn whether code fits.
	minChecked = 8 << 20
	// maxChecked is the most archives that a node takes in one request.
	maxChecked = 2048
	// roomTimeout keeps an unavailable event system from blocking a deploy.
	roomTimeout = 5 * time.Second
	// maxLargest is how many of the largest paths an error names.
	maxLargest = 5
)

// checkRoom refuses the functions' code before its upload, if it exceeds the app's quota or the disk of every node.
// If the cluster cannot tell, the deploy goes on, because the nodes enforce both limits anyway.
func (r *Release) checkRoom(ctx context.Context, functions ...string) error {
	var archives []wire.CodeSize
	var total uint64
	var advice string
	folders := map[string]uint64{}
	for _, name := range functions {
		code := r.code[name]
		if code.made == nil {
			continue
		}
		for _, f := range code.files {
			archives = append(archives, wire.CodeSize{Digest: f.Digest, Size: f.Size, Unpacked: f.Unpacked})
			total += f.Size + f.Unpacked
		}
		a := code.made.Artifacts[0]
		advice = cmp.Or(advice, a.Advice)
		for folder, size := range a.Folders {
			if r.File.Whole {
				folder = name + ":" + folder
			}
			folders[folder] = size
		}
	}
	if total >= minChecked {
		if lack := r.lackOfRoom(ctx, archives); lack != "" {
			return errors.New(strings.TrimSpace(fmt.Sprintf("%s\nlargest: %s\n%s", lack, largest(folders), advice)))
		}
	}
	if advice != "" {
		r.Progress.Say("note: %s", advice)
	}
	return nil
}

// lackOfRoom says why the archives do not fit, or returns "".
func (r *Release) lackOfRoom(ctx context.Context, archives []wire.CodeSize) string {
	ctx, cancel := context.WithTimeout(ctx, roomTimeout)
	defer cancel()
	slices.SortFunc(archives, func(a, b wire.CodeSize) int { return cmp.Compare(b.Unpacked, a.Unpacked) })
	room, err := r.Client.CodeRoom(ctx, r.App, archives[:min(len(archives), maxChecked)])
	switch {
	case err != nil:
		return ""
	case room.DiskFree != nil && room.DiskNeeded > *room.DiskFree:
		return fmt.Sprintf("the new code needs %s of disk on a node, and the emptiest has %s; leave files out with .coveyignore, or free some disk space",
			setting.Rounded(room.DiskNeeded), setting.Rounded(*room.DiskFree))
	case room.QuotaNeeded > room.QuotaFree:
		return fmt.Sprintf("the new code needs %s, packed and unpacked, and app %s has %s of its quota left; "+
			"leave files out with .coveyignore, delete old versions, or run `covey app limits '%[2]s' --max-storage SIZE`",
			setting.Rounded(room.QuotaNeeded), r.App, setting.Rounded(room.QuotaFree))
	}
	return ""
}

// largest lists the largest folders with their sizes.
func largest(folders map[string]uint64) string {
	names := slices.SortedFunc(maps.Keys(folders), func(a, b string) int { return cmp.Or(cmp.Compare(folders[b], folders[a]), cmp.Compare(a, b)) })
	var shown []string
	for _, name := range names[:min(len(names), maxLargest)] {
		shown = append(shown, name+" "+setting.Rounded(folders[name]))
	}
	return cmp.Or(strings.Join(shown, ", "), "the program")
}
