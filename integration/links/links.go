package links

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	// link matches an inline link, a link definition or an HTML attribute, and captures the target.
	link       = regexp.MustCompile(`(?:\]\(|^ *\[[^\]^]+\]: +|\b(?:src|href)=")([^\s)"]+)`)
	inlineLink = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)
	codeSpan   = regexp.MustCompile("`[^`]*`")
	heading    = regexp.MustCompile(`^#{1,6} +(.*)`)
	htmlAnchor = regexp.MustCompile(`<a (?:id|name)="([^"]+)"`)
	// punctuation matches the characters of a heading that GitHub omits from the anchor.
	punctuation = regexp.MustCompile(`[^\pL\pN_ -]`)
)

// Check returns an error that lists each relative link in the Markdown files of root whose file or
// anchor does not exist in root. Check skips hidden directories and node_modules, and does not
// follow URLs.
func Check(root fs.FS) error {
	pages := make(map[string][]string)
	var names []string
	err := fs.WalkDir(root, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() && (entry.Name()[0] == '.' || entry.Name() == "node_modules") {
			return fs.SkipDir
		}
		if path.Ext(name) != ".md" {
			return nil
		}
		text, err := fs.ReadFile(root, name)
		pages[name], names = proseLines(string(text)), append(names, name)
		return err
	})
	if err != nil {
		return err
	}
	if len(names) == 0 {
		return errors.New("found no Markdown files")
	}
	var dead []error
	for _, name := range names {
		for i, line := range pages[name] {
			for _, match := range link.FindAllStringSubmatch(codeSpan.ReplaceAllString(line, ""), -1) {
				if err := resolve(root, pages, name, match[1]); err != nil {
					dead = append(dead, fmt.Errorf("%s:%d: link to %s: %w", name, i+1, match[1], err))
				}
			}
		}
	}
	return errors.Join(dead...)
}

// resolve checks one link target of the page from.
func resolve(root fs.FS, pages map[string][]string, from, target string) error {
	file, anchor, _ := strings.Cut(target, "#")
	if strings.Contains(file, ":") {
		return nil
	}
	name := from
	if file != "" {
		name = path.Join(path.Dir(from), file)
	}
	if _, err := fs.Stat(root, name); err != nil || path.IsAbs(file) {
		return errors.New("no such file")
	}
	if lines, ok := pages[name]; ok && anchor != "" && !slices.Contains(anchors(lines), anchor) {
		return errors.New("no such heading")
	}
	return nil
}

// proseLines returns the lines of a page. The lines of code blocks are empty.
func proseLines(page string) []string {
	lines := strings.Split(page, "\n")
	inBlock := false
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), "```") {
			inBlock = !inBlock
		}
		if inBlock {
			lines[i] = ""
		}
	}
	return lines
}

// anchors returns the anchors that GitHub generates for a page. A repeated heading gets a number.
func anchors(lines []string) []string {
	var all []string
	seen := make(map[string]int)
	for _, line := range lines {
		for _, match := range htmlAnchor.FindAllStringSubmatch(line, -1) {
			all = append(all, match[1])
		}
		match := heading.FindStringSubmatch(line)
		if match == nil {
			continue
		}
		title := strings.ToLower(inlineLink.ReplaceAllString(strings.TrimSpace(match[1]), "$1"))
		anchor := strings.ReplaceAll(punctuation.ReplaceAllString(title, ""), " ", "-")
		if n := seen[anchor]; n > 0 {
			all = append(all, fmt.Sprintf("%s-%d", anchor, n))
		} else {
			all = append(all, anchor)
		}
		seen[anchor]++
	}
	return all
}
