// Package packages installs, upgrades and removes the deb and rpm packages that make dist builds
// from packaging, and runs the image of make release. It contains only tests.
//
// They need root, and work in a chroot over the machine's Debian, which they do not change. For a
// minimal system, run this command and pass -packages.system DIR:
//
//	debootstrap --variant=minbase --include=rpm bookworm DIR
package packages
