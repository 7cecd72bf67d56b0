package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/layout"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "image:", err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 4 {
		return errors.New("usage: image DOCKERFILE VERSION STAGES LAYOUT")
	}
	dockerfile, version, stages, output := args[0], args[1], args[2], args[3]
	text, err := os.ReadFile(dockerfile)
	if err != nil {
		return err
	}
	architectures, err := os.ReadDir(stages)
	if err != nil {
		return err
	}
	var index v1.ImageIndex = empty.Index
	for _, arch := range architectures {
		platform := &v1.Platform{OS: "linux", Architecture: arch.Name()}
		image, err := build(string(text), filepath.Join(stages, arch.Name()), platform)
		if err != nil {
			return fmt.Errorf("build %s for %s: %w", dockerfile, platform, err)
		}
		index = mutate.AppendManifests(index,
			mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: platform}})
	}
	dir, err := layout.Write(output, empty.Index)
	if err != nil {
		return err
	}
	// The index is nested, so that one name refers to all architectures.
	return dir.AppendIndex(index,
		layout.WithAnnotations(map[string]string{"org.opencontainers.image.ref.name": version}))
}
