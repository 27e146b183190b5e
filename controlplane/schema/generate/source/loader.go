// Package source reads Go packages of the Kubernetes API from their text: no
// package is compiled, so one program reads every minor there is.
//
// It collects structs, their tags, comment markers and constants. A type that
// cannot be expressed is an error, never left out.
package source

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"strconv"
	"strings"
)

// Loader finds and reads packages by their import path.
type Loader struct {
	// Directories of modules by module path, such as "k8s.io/api".
	Directories map[string]string
	// Overrides are directories of single packages, which win over their module's.
	Overrides map[string]string
	packages  map[string]*Package
}

// Package is one parsed Go package.
type Package struct {
	Path      string
	Directory string
	// Name by which other files of data know the package, such as "core.v1".
	Short string
	// OpenAPI is the prefix of the names of its types in OpenAPI.
	OpenAPI string
	// Group is that of its kinds; HasGroup tells the core group from none.
	Group    string
	HasGroup bool
	// Messages are the names of the messages in generated.proto.
	Messages []string
	// Lifecycles of its kinds.
	Lifecycles map[string]*Lifecycle

	declarations map[string]*declaration
	constants    []constant
	marshalers   map[string]bool
	values       map[string]ast.Expr
	loader       *Loader
}

type declaration struct {
	name    string
	alias   bool
	markers markers
	expr    ast.Expr
	file    *ast.File
}

type constant struct {
	typeName string
	expr     ast.Expr
}

// Package reads the package with this import path, once.
func (l *Loader) Package(importPath string) (*Package, error) {
	if p, ok := l.packages[importPath]; ok {
		return p, nil
	}
	directory, ok := l.Overrides[importPath]
	if !ok {
		module := ""
		for candidate := range l.Directories {
			if importPath == candidate || strings.HasPrefix(importPath, candidate+"/") {
				module = candidate
			}
		}
		if module == "" {
			return nil, fmt.Errorf("no module holds %s", importPath)
		}
		directory = l.Directories[module] + strings.TrimPrefix(importPath, module)
	}
	p := &Package{
		Path: importPath, Directory: directory, Short: shortName(importPath), OpenAPI: openAPIName(importPath),
		declarations: map[string]*declaration{}, marshalers: map[string]bool{}, values: map[string]ast.Expr{}, loader: l,
	}
	files := token.NewFileSet()
	parsed, err := parser.ParseDir(files, directory, func(info fs.FileInfo) bool {
		name := info.Name()
		return !strings.HasSuffix(name, "_test.go") && !strings.HasPrefix(name, "zz_generated") && !strings.HasPrefix(name, "generated.")
	}, parser.ParseComments)
	if err != nil {
		return nil, fmt.Errorf("parse %s: %w", importPath, err)
	}
	for _, syntax := range parsed {
		for _, file := range syntax.Files {
			p.read(file)
		}
	}
	if len(p.declarations) == 0 {
		return nil, fmt.Errorf("no types in %s", directory)
	}
	if p.Messages, err = readMessages(path.Join(directory, "generated.proto")); err != nil {
		return nil, err
	}
	if p.Lifecycles, err = readLifecycles(directory); err != nil {
		return nil, err
	}
	if name, ok := p.values["GroupName"]; ok && strings.HasPrefix(path.Base(importPath), "v") {
		if p.Group, err = p.stringOf(name); err != nil {
			return nil, err
		}
		p.HasGroup = !strings.HasPrefix(p.Short, "meta.")
	}
	if l.packages == nil {
		l.packages = map[string]*Package{}
	}
	l.packages[importPath] = p
	return p, nil
}

// Version is that of its kinds.
func (p *Package) Version() string {
	return path.Base(p.Path)
}

// GroupVersion is that of its kinds, as the data write it.
func (p *Package) GroupVersion() string {
	if p.Group == "" {
		return "core/" + p.Version()
	}
	return p.Group + "/" + p.Version()
}

func (p *Package) read(file *ast.File) {
	for _, decl := range file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv != nil && (decl.Name.Name == "MarshalJSON" || decl.Name.Name == "UnmarshalJSON") {
				receiver := decl.Recv.List[0].Type
				if star, ok := receiver.(*ast.StarExpr); ok {
					receiver = star.X
				}
				if name, ok := receiver.(*ast.Ident); ok {
					p.marshalers[name.Name] = true
				}
			}
		case *ast.GenDecl:
			switch decl.Tok {
			case token.TYPE:
				for _, spec := range decl.Specs {
					spec := spec.(*ast.TypeSpec)
					comment := spec.Doc
					if comment == nil {
						comment = decl.Doc
					}
					p.declarations[spec.Name.Name] = &declaration{
						name: spec.Name.Name, alias: spec.Assign.IsValid(), markers: readMarkers(comment), expr: spec.Type, file: file,
					}
				}
			case token.CONST, token.VAR:
				for _, spec := range decl.Specs {
					spec := spec.(*ast.ValueSpec)
					for i, name := range spec.Names {
						if i >= len(spec.Values) {
							continue
						}
						p.values[name.Name] = spec.Values[i]
						if decl.Tok != token.CONST || !name.IsExported() {
							continue
						}
						typeName := ""
						if ident, ok := spec.Type.(*ast.Ident); ok {
							typeName = ident.Name
						} else if call, ok := spec.Values[i].(*ast.CallExpr); ok && spec.Type == nil {
							if ident, ok := call.Fun.(*ast.Ident); ok {
								typeName = ident.Name
							}
						}
						if typeName != "" {
							p.constants = append(p.constants, constant{typeName, spec.Values[i]})
						}
					}
				}
			}
		}
	}
}

// stringOf evaluates a constant text: a literal, a name, a conversion or a sum of them.
func (p *Package) stringOf(expr ast.Expr) (string, error) {
	switch expr := expr.(type) {
	case *ast.BasicLit:
		return strconv.Unquote(expr.Value)
	case *ast.Ident:
		if value, ok := p.values[expr.Name]; ok {
			return p.stringOf(value)
		}
	case *ast.CallExpr:
		if len(expr.Args) == 1 {
			return p.stringOf(expr.Args[0])
		}
	case *ast.ParenExpr:
		return p.stringOf(expr.X)
	case *ast.BinaryExpr:
		left, err := p.stringOf(expr.X)
		if err != nil {
			return "", err
		}
		right, err := p.stringOf(expr.Y)
		return left + right, err
	case *ast.SelectorExpr:
		for _, declaration := range p.declarations {
			if target, err := p.imported(declaration.file, expr); err == nil {
				if value, ok := target.values[expr.Sel.Name]; ok {
					return target.stringOf(value)
				}
			}
		}
	}
	return "", fmt.Errorf("%s: no constant text: %#v", p.Path, expr)
}

// imported finds the package that `alias.Name` speaks of in a file.
func (p *Package) imported(file *ast.File, expr *ast.SelectorExpr) (*Package, error) {
	alias, ok := expr.X.(*ast.Ident)
	if !ok {
		return nil, fmt.Errorf("%s: no package: %#v", p.Path, expr.X)
	}
	for _, spec := range file.Imports {
		importPath, err := strconv.Unquote(spec.Path.Value)
		if err != nil {
			return nil, err
		}
		name := path.Base(importPath)
		if spec.Name != nil {
			name = spec.Name.Name
		}
		if name == alias.Name {
			return p.loader.Package(importPath)
		}
	}
	return nil, fmt.Errorf("%s: no import called %s", p.Path, alias.Name)
}

// shortName is the end of the path that tells packages apart, with dots.
func shortName(importPath string) string {
	for _, prefix := range []string{"k8s.io/apimachinery/pkg/apis/", "k8s.io/apimachinery/pkg/api/", "k8s.io/apimachinery/pkg/util/",
		"k8s.io/apimachinery/pkg/", "k8s.io/apiextensions-apiserver/pkg/apis/", "k8s.io/kube-aggregator/pkg/apis/", "k8s.io/metrics/pkg/apis/", "k8s.io/api/"} {
		if rest, ok := strings.CutPrefix(importPath, prefix); ok {
			return strings.ReplaceAll(rest, "/", ".")
		}
	}
	return strings.ReplaceAll(importPath, "/", ".")
}

func openAPIName(importPath string) string {
	return "io.k8s." + strings.ReplaceAll(strings.TrimPrefix(importPath, "k8s.io/"), "/", ".")
}
