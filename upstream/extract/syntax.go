package main

import (
	"go/ast"
	"go/build"
	"go/parser"
	"go/token"
	"log"
	"path"
	"strconv"
	"strings"
)

// A goPackage has the top-level declarations of a package's files for Linux, without tests and generated code.
type goPackage struct {
	release *release
	path    string
	files   map[string]*goFile
	types   map[string]typeDeclaration
	values  map[string]valueDeclaration
}

// A goFile is a parsed file. It resolves the names in its expressions.
type goFile struct {
	*ast.File
	owner *goPackage
}

type typeDeclaration struct {
	*ast.TypeSpec
	file    *goFile
	comment string
}

type valueDeclaration struct {
	file *goFile
	// typeName is empty unless the declaration names a type of its package.
	typeName string
	value    ast.Expr
}

func (r *release) load(packagePath string) *goPackage {
	if known := r.packages[packagePath]; known != nil {
		return known
	}
	loaded := &goPackage{r, packagePath, map[string]*goFile{}, map[string]typeDeclaration{}, map[string]valueDeclaration{}}
	linux := build.Context{GOOS: "linux", GOARCH: "amd64", Compiler: "gc"}
	for _, name := range r.glob(packagePath + "/*.go") {
		base := path.Base(name)
		isSkipped := strings.HasSuffix(base, "_test.go") || strings.Contains(base, "generated")
		if isSkipped || !must(linux.MatchFile(r.path(packagePath), base)) {
			continue
		}
		syntax := must(parser.ParseFile(token.NewFileSet(), r.path(name), nil, parser.ParseComments|parser.SkipObjectResolution))
		file := &goFile{syntax, loaded}
		loaded.files[base] = file
		for _, declaration := range syntax.Decls {
			if group, isGroup := declaration.(*ast.GenDecl); isGroup {
				loaded.index(file, group)
			}
		}
	}
	r.packages[packagePath] = loaded
	return loaded
}

func (p *goPackage) index(file *goFile, group *ast.GenDecl) {
	for _, spec := range group.Specs {
		switch spec := spec.(type) {
		case *ast.TypeSpec:
			p.types[spec.Name.Name] = typeDeclaration{spec, file, group.Doc.Text()}
		case *ast.ValueSpec:
			for position, value := range spec.Values {
				typeName := lastName(spec.Type)
				if conversion, isCall := value.(*ast.CallExpr); isCall && typeName == "" {
					typeName = lastName(conversion.Fun)
				}
				p.values[spec.Names[position].Name] = valueDeclaration{file, typeName, value}
			}
		}
	}
}

// literal returns the elements of the list or map that initializes a variable.
func (p *goPackage) literal(variable string) (*goFile, []ast.Expr) {
	declaration := p.values[variable]
	literal, isLiteral := declaration.value.(*ast.CompositeLit)
	if !isLiteral {
		log.Fatalf("%s of %s has no table %s: upstream has moved it", p.path, p.release.version, variable)
	}
	return declaration.file, literal.Elts
}

// lastName returns `b` of the expressions `b` and `a.b`, and nothing of others.
func lastName(expression ast.Expr) string {
	switch expression := expression.(type) {
	case *ast.Ident:
		return expression.Name
	case *ast.SelectorExpr:
		return expression.Sel.Name
	}
	return ""
}

// packageOf returns the package that declares a name, or nil if that is not one of Kubernetes.
func (f *goFile) packageOf(name ast.Expr) *goPackage {
	selector, isQualified := name.(*ast.SelectorExpr)
	if !isQualified {
		return f.owner
	}
	for _, imported := range f.Imports {
		packagePath, isKubernetes := strings.CutPrefix(must(strconv.Unquote(imported.Path.Value)), "k8s.io/")
		alias := path.Base(packagePath)
		if imported.Name != nil {
			alias = imported.Name.Name
		}
		if isKubernetes && alias == lastName(selector.X) {
			return f.owner.release.load(packagePath)
		}
	}
	return nil
}

// text returns the value of a constant string, and whether the expression is one.
func (f *goFile) text(expression ast.Expr) (string, bool) {
	switch expression := expression.(type) {
	case *ast.BasicLit:
		text, err := strconv.Unquote(expression.Value)
		return text, err == nil
	case *ast.CallExpr:
		if len(expression.Args) == 1 {
			return f.text(expression.Args[0])
		}
	case *ast.Ident, *ast.SelectorExpr:
		if owner := f.packageOf(expression); owner != nil {
			if declaration, isDeclared := owner.values[lastName(expression)]; isDeclared {
				return declaration.file.text(declaration.value)
			}
		}
	}
	return "", false
}

func (f *goFile) mustText(expression ast.Expr) string {
	text, isConstant := f.text(expression)
	if !isConstant {
		log.Fatalf("%s of %s: %v is no constant string", f.owner.path, f.owner.release.version, expression)
	}
	return text
}

// namedType returns the declaration of a type, and follows aliases. Go's own types have none.
func (f *goFile) namedType(expression ast.Expr) (typeDeclaration, bool) {
	owner := f.packageOf(expression)
	if owner == nil {
		return typeDeclaration{}, false
	}
	declaration, isDeclared := owner.types[lastName(expression)]
	if isDeclared && declaration.Assign.IsValid() {
		return declaration.file.namedType(declaration.Type)
	}
	return declaration, isDeclared
}
