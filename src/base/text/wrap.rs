//! Line wrapping.

/// Returns options that wrap only at spaces, so that names, flags and URLs can be copied whole.
pub fn wrap_options<'a>(columns: usize) -> textwrap::Options<'a> {
    textwrap::Options::new(columns)
        .break_words(false)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
}
