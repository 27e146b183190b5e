package main

import "strings"

type group struct {
	patterns []string
	// In addition to the generated texts.
	texts []string
}

// written are patterns as schemas have them, and the corners of the syntax.
var written = []group{
	// Schemas.
	{strings.Fields(`^\${[a-z]+}$ ^\$\{[a-z]+\}$ ^{{.*}}$ ^{[^}]*}$ ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$ ^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?(\.[a-z0-9]+)*$
		^(\*\.)?[\w-.]+$ ^[\w-]+$ ^[\w\-\_\/]+$ ^[a-zA-Z0-9-_.]+$ ^[+-]?(\d+(\.\d*)?|\.\d+)([KMGT]i|[mk]|[eE][+-]?\d+)?$ ^(\d+(ms|s|m|h))+$ ^(0|[1-9]\d*)%?$
		^https?:\/\/\S+$ ^(?:25[0-5]|2[0-4]\d|1?\d?\d)(?:\.(?:25[0-5]|2[0-4]\d|1?\d?\d)){3}$ ^sha256:[[:xdigit:]]{64}$ ^[^@\s]+@[^@\s]+$ (?i)^(tcp|udp|sctp)$
		^([\p{L}\p{Z}\p{N}_.:/=+\-@]*)$ ^[\x20-\x7E]*$ ^[\u0020-\u007E]*$ ^[!#$%&'*+\-.^_|~\w]+$ ^(?!kube-).*$ ^(?=.*\d).{8,}$ ^\<\w+\>$ ^$|^/.*$ ^.{1,63}$
		^(?P<major>\d+)\.(?P<minor>\d+)$ ^[\s\S]*$ ^[^\x00-\x1f]+$ ^/v1$ ^arn:[\w+=/,.@-]*:\d{12}$`),
		[]string{"${home}", "${}", "{{ a }}", "web-1", "Web_1", "*.a-b.c", "1.5Gi", "١٢", "10ms5s", "50%", "https://a/b", "10.0.0.256", "a@b", "TCP", "ſctp", "<a>", "/v1", "/v1\n", "1.37", "é"}},
	// Repetition.
	{strings.Fields(`a** a*+ a++ a?* a*?? a*?* a+?? a{2}{3} a{2}* a*{2} a{2}?? a{2}?{3} * +a ?a |* (*) (|+) (?:?) (?i)* a(?i)* a*(?i)* a*\Q\E* {2} {2}? a|{2} ^* $+ \b{2} ()* (?:)+
		a{ a{} a{,} a{,3} a{1 a{1, a{1,2 a{1,2,3} a{x} a{-1} a{+1} a{01} a{1,02} a{00} a{0} a{0,0} a{0,} a{2,1} a{2,1}? a{1001} a{1001,} a{1,1001} a{99999999999999999999} a{1,99999999999}
		a{65536} a{65537,} { } {} a{1}{ a{1}{x} a*{1001} {1001} a{١} (a{30}){34} (a{30}){34}? (a{30}){33} (a{1000}){1} (a{1000})* (a{1000}){0,1} ((a{10}){10}){11}`),
		[]string{"a", "aaa", "a{", "a{,3}", "a{01}", "{}", "a{1,2,3}"}},
	// Groups and flags.
	{strings.Fields(`( ) (a a) (a)) ((a) (? (?) (?:) (?: (?i (?i) (?-) (?-:a) (?i-) (?i-:a) (?--i) (?-i-s) (?i-i)a (?ii)a (?imsU)a.+$ (?x)a (?u)a (?R)a (?é) (?#a) (?=a) (?!a) (?<=a) (?<!a) (?<=a>) (?>a) (?|a)
		(?P (?P< (?< (?P<a (?<a (?P<>a) (?<>a) (?P<a>a) (?<a>a) (?P<1>a) (?P<a_1>a)(?P<a_1>b) (?P<a-b>a) (?P<a.b>a) (?P<é>a) (?P=a) (?P>a) (?'a'a) (?P<a>
		(a(?i)b)c a(?i)b|c (?i:a)b (?i)a(?-i)b ((?i)a|b)c (?s). (?-s). (?m)^a$ (?m:^)a|b$ (?U)a+ (?U)a+? (?U:a{1,3})a* | || a| |a (|) (a||b)`),
		[]string{"a", "A", "aBc", "aBC", "C", "Ab", "aaa", "b\na\n", "a\r\n", "\n"}},
	// Escapes.
	{append(strings.Fields(`\ a\ \a \f \n \r \t \v \e \c \cA \C \E \G \h \H \K \N \R \X \Z \z \A \u0041 \U00000041 \u{41} \_ \- \/ \< \> \# \~ \é \世 \0 \00 \000 \0000 \08 \1 \7 \8 \9 \11 \18 \101 \777 \400 (a)\1
		\x \x4 \x41 \x414 \xg1 \x4g \xé1 \xff \x{ \x{} \x{4 \x{41} \x{000000000041} \x{g} \x{4g} \x{10ffff} \x{110000} \x{1100000} \x{d800} [\x{d7ff}-\x{e000}] [^\x{d800}] \b{start} \b{end}a
		\Q \Q\E \Qa \Qa\E \Q.*\E+ \Q\\E \Q\ \Q\Q\E \Qa\E\E \Qab\E{2} (\Q)\E) (\Q) [\Qa\E] (?i)\Qak\E \Q[\E\Q]\E`), `\ `, "a b", "a\n", "\x00", "\\\n", "a #b"),
		[]string{"A", "a", "\x00", "\t", "ÿ", "ǿ", "<a>", ".**", `\`, "abb", "AK", "a b", "\U0010ffff", "\ud7ff\ue000"}},
	// Brackets.
	{strings.Fields(`[ [] [^ [^] []] [^]] []a] [a [a- [a-] [-a] [^-] [--] [---] [+--] [--a] [a-c-e] [a-a] [b-a] [é-a] [a-\d] [\d-a] [\d-] [\w-\d] [a-\pL] [\pL-a] [\ [a-\ [\]] [\b] [\B] [\A] [\z] [\n-\r] [\x41-\x{43}] [\1] [\101]
		[[] [[]] [[a]] [a[b]c] [a&&b] [a-z&&[^b]] [a~~b] [a--b] [!--b] [a||b] [^^] [a^] [$.*] [[:alpha:]] [:alpha:] [[:^alpha:]] [^[:^alpha:]] [[:alpha:] [[:alpha] [[:alpha]] [[:ALPHA:]] [[:foo:]] [[::]] [[:]] [[:] [[: [[:^:]]
		[[:a]b:] [[:alpha:]-z] [a-[:alpha:]] [!-[:alpha:]] [[.a.]] [[=a=]] [[:alnum:]]+ [[:ascii:]]+ [[:blank:]]+ [[:cntrl:]]+ [[:digit:]]+ [[:graph:]]+ [[:lower:]]+ [[:print:]]+ [[:punct:]]+ [[:space:]]+ [[:upper:]]+
		[[:word:]]+ [[:xdigit:]]+ \d+ \D+ \s+ \S+ \w+ \W+ [\d\D] [^\d\D] [^\d\D]* [^\n] [^a] . \b \B \b\w+\b`),
		[]string{ascii(), "é٣\u00a0\u0085\u2028a", "a]", "[]", "b]", "aéb"}},
	// Unicode classes.
	{append(strings.Fields(`\p \P \p{ \p{} \p{L \pL \PL \pl \pX \p^ \pé \p1 \pLu \p{^L} \P{^L} \p{^} \p{^^L} \p{lu} \p{LU} \p{L_u} \p{-L-} \p{L&} \p{greek} \p{GREEK} \p{Grek} \p{IsGreek} \p{InGreek} \p{sc=Greek} \p{Script=Greek}
		\p{gc=L} \p{Alphabetic} \p{White_Space} \p{Emoji} \p{Alpha} \p{uppercaseletter} \p{OldItalic} \p{Garay} \p{any} \P{Any} \P{Any}* \p{ascii} \P{Assigned} \p{Kawi} \p{Kawi} [\p{L] [\p] [\pL\PL] [^\pL\pN] \pL+ \p{Cn}+ \p{Han}+`),
		`\p{Uppercase Letter}`, `\p{ L }`, `\p{ ^L}`),
		// The last text has letters of Unicode 15.1 and 16.
		[]string{"aBé1αΩ世 ", "\U0002ebf0\u1c89\U00010d50\ua7cb"}},
	// Case folding.
	{strings.Fields(`(?i)k (?i)K (?i)s (?i)ſ (?i)ß (?i)ẞ (?i)ss (?i)σ (?i)ς (?i)i (?i)İ (?i)ı (?i)µ (?i)ǅ (?i)θ (?i)ΐ (?i)ﬅ (?i)ɤ (?i)𐐀 (?i)\x6b (?i)\153 (?i)[k] (?i)[^k] (?i)[a-z]+ (?i)[^a-z]+ (?i)[Z-a]+ (?i)[\x00-\x{17e}]+
		(?i)\w+ (?i)\W+ (?i)[\W]+ (?i)[^\W]+ (?i)\bk (?i)[[:upper:]]+ (?i)[[:^lower:]]+ (?i)\p{Lu}+ (?i)\P{Lu}+ (?i)\p{Lt}+ (?i)\p{LC}+ (?i)\p{Greek}+ (?i)\p{ASCII}+ (?i)\P{ASCII}+ (?i)\p{Mn} [Kk] [Aa] [Ss]x|(?i:s)y A.|[Aa]b`),
		[]string{"kKKsSſßẞσςΣiIİıµμΜǄǅǆθϑϴΘ", "\u0390\u1fd3\ufb05\ufb06ɤ\ua7cb𐐨\u0345ι", "ab", "ſx", "ſy"}},
	// Preference and empty matches.
	{append(strings.Fields(`a* a*? a+? a?? b* a|ab ab|a a*|b |a+ (a|ab)(c|bcd) (|a)* (|a)+ (a|)* (a*)* (a*)+ (a*?)* (a*)*? (a*|b)* (a*?|b)+ (|a){2,} (|a){0,3} (a??){2}b? (?:(?:a*?)*?)*b? (^|a)* (\b|a)+ ^ $ ^$ (?m)^ (?m)$ (?m)^$ \A|\z .* .*? (?s).* é* \B.`), ""),
		[]string{"a", "aaa", "baaab", "abcd", "aab ab", "éaé世", "a\n\nb\n"}},
}

func ascii() string {
	var text []byte
	for character := range byte(128) {
		text = append(text, character)
	}
	return string(text)
}
