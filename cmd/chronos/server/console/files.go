package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

//go:embed static
var embedded embed.FS

const (
	staticDir = "static"
	pageName  = staticDir + "/index.html"
	// modulesMarker is the place in the page for the list of modules.
	modulesMarker = "<!-- modules -->"
)

// contentTypes replaces package mime, whose table comes from the machine. A browser does not run a
// module that has a wrong type.
var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8",
	".css":  "text/css; charset=utf-8",
	".js":   "text/javascript; charset=utf-8",
	".svg":  "image/svg+xml",
}

// file is one file, ready to be sent. It is immutable.
type file struct {
	contentType    string
	etag           string // weak, because it stands for both encodings
	plain, gzipped []byte
}

// site maps each URL path to a function that prepares the file on its first call. A server whose
// console nobody opens therefore spends no time or memory on compression.
type site map[string]func() *file

// newSite lists the files in staticDir. The file system must be one that cannot fail.
func newSite(files fs.FS) site {
	s := site{}
	var preloads strings.Builder
	err := fs.WalkDir(files, staticDir, func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || name == pageName {
			return err
		}
		url := FilesPath + strings.TrimPrefix(name, staticDir+"/")
		s[url] = sync.OnceValue(func() *file { return newFile(name, read(files, name)) })
		if path.Ext(name) == ".js" {
			// Without these links, a browser needs one round trip for each level of imports.
			fmt.Fprintf(&preloads, `<link rel="modulepreload" href="%s" />`, url[1:])
		}
		return nil
	})
	invariant.Check(err == nil, "list the console's files: %v", err)
	s["/"] = sync.OnceValue(func() *file {
		page := strings.Replace(string(read(files, pageName)), modulesMarker, preloads.String(), 1)
		return newFile(pageName, []byte(page))
	})
	return s
}

func read(files fs.FS, name string) []byte {
	content, err := fs.ReadFile(files, name)
	invariant.Check(err == nil, "read a file of the console: %v", err)
	return content
}

func newFile(name string, content []byte) *file {
	var gzipped bytes.Buffer
	w := gzip.NewWriter(&gzipped)
	_, _ = w.Write(content) // Writing to a buffer cannot fail.
	_ = w.Close()
	sum := sha256.Sum256(content)
	etag := fmt.Sprintf(`W/"%x"`, sum[:12])
	return &file{contentTypes[path.Ext(name)], etag, content, gzipped.Bytes()}
}
