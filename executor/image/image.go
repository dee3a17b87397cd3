package image

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// maxConfigBytes bounds an image's config, most of which is usually its build history.
const maxConfigBytes = 4 << 20

// maxSettingBytes bounds the settings that every instance is sent, with a byte between them.
const maxSettingBytes = 128 << 10

// Image is an unpacked image. Its slices are shared, so do not change them.
type Image struct {
	// Dirs are the lower directories for overlayfs, topmost first and relative to
	// [Store.Dir]. There are at most 127, all different, of 20 characters each.
	Dirs []string

	Entrypoint, Cmd, Env []string
	WorkingDir, User     string
	Ports                []int    // exposed TCP ports, sorted
	Volumes              []string // sorted
	StopSignal           string
	// Healthcheck is the command of HEALTHCHECK, or nil.
	Healthcheck                             []string
	HealthcheckTimeout, HealthcheckInterval time.Duration
	HealthcheckStartPeriod                  time.Duration
	HealthcheckRetries                      int

	release func()
}

// Release allows the store to delete the image's directories, so unmount them first.
// Further calls do nothing.
func (i *Image) Release() { i.release() }

// readConfig returns the settings of an OCI config, and the digests that it expects of the
// uncompressed layers.
func (s *Store) readConfig(ctx context.Context, digest string) (img Image, diffIDs []string, err error) {
	f, err := s.cfg.Blob(ctx, digest)
	if err != nil {
		return img, nil, fmt.Errorf("open image config: %w", err)
	}
	defer f.Close() // read only
	data, err := io.ReadAll(io.NewSectionReader(f, 0, maxConfigBytes+1))
	if err != nil {
		return img, nil, fmt.Errorf("read image config: %w", err)
	}
	return parseConfig(data)
}

func parseConfig(data []byte) (img Image, diffIDs []string, err error) {
	if len(data) > maxConfigBytes {
		return img, nil, fmt.Errorf("%w: its config is larger than %d MiB", ErrInvalid, maxConfigBytes>>20)
	}
	var file struct {
		Config struct {
			Entrypoint, Cmd, Env []string
			WorkingDir, User     string
			Shell                []string
			Volumes              map[string]struct{}
			StopSignal           string
			ExposedPorts         map[string]struct{}
			Healthcheck          struct {
				Test                           []string
				Timeout, Interval, StartPeriod time.Duration
				Retries                        int
			}
		}
		RootFS struct {
			DiffIDs []string `json:"diff_ids"`
		}
	}
	if err := json.Unmarshal(data, &file); err != nil {
		return img, nil, fmt.Errorf("%w: parse its config: %w", ErrInvalid, err)
	}
	c := file.Config
	volumes := slices.Sorted(maps.Keys(c.Volumes))
	settings := strings.Join(slices.Concat(c.Entrypoint, c.Cmd, c.Env, volumes, c.Shell, c.Healthcheck.Test, []string{c.WorkingDir, c.User, c.StopSignal}), " ")
	if len(settings) > maxSettingBytes {
		return img, nil, fmt.Errorf("%w: its ENV, ENTRYPOINT and CMD are larger than %d KiB in all", ErrInvalid, maxSettingBytes>>10)
	}
	if strings.Contains(settings, "\x00") {
		return img, nil, fmt.Errorf("%w: its ENV, ENTRYPOINT, CMD, WORKDIR or USER has a zero byte", ErrInvalid)
	}
	img = Image{Entrypoint: slices.Clip(c.Entrypoint), Cmd: slices.Clip(c.Cmd), Env: slices.Clip(c.Env), WorkingDir: c.WorkingDir, User: c.User}
	img.Volumes = volumes
	img.StopSignal = c.StopSignal
	if test := c.Healthcheck.Test; len(test) > 1 && strings.HasPrefix(test[0], "CMD") {
		img.HealthcheckInterval = c.Healthcheck.Interval
		img.HealthcheckRetries = c.Healthcheck.Retries
		img.HealthcheckStartPeriod = c.Healthcheck.StartPeriod
		if len(c.Shell) == 0 {
			c.Shell = []string{"/bin/sh", "-c"}
		}
		img.Healthcheck = test[1:]
		img.HealthcheckTimeout = c.Healthcheck.Timeout
		if test[0] == "CMD-SHELL" {
			img.Healthcheck = slices.Concat(c.Shell, test[1:])
		}
	}
	for exposed := range c.ExposedPorts {
		if port, err := strconv.ParseUint(strings.TrimSuffix(exposed, "/tcp"), 10, 16); err == nil && port > 0 {
			img.Ports = append(img.Ports, int(port))
		}
	}
	slices.Sort(img.Ports)
	img.Ports = slices.Compact(img.Ports)
	return img, file.RootFS.DiffIDs, nil
}
