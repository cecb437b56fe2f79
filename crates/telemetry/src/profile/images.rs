//! The executable and its shared libraries: unwind tables and function names.
//!
//! Names come from the ELF symbol tables, which every build profile keeps. Inlined functions count for their caller.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use framehop::{ExplicitModuleSectionInfo, MayAllocateDuringUnwind, Module, Unwinder, UnwinderNative};
use memmap2::Mmap;
use object::{Object, ObjectSection, ObjectSymbol, SymbolKind};

const EXECUTABLE: &str = "/proc/self/exe";

pub(super) struct Images(Vec<Image>);

struct Image {
    name: String,
    code: Range<u64>,
    /// The difference between addresses in memory and in the file's tables.
    bias: u64,
    file: Mmap,
}

impl Images {
    pub fn load() -> io::Result<Self> {
        let executable = std::fs::read_link(EXECUTABLE)?;
        let maps = std::fs::read("/proc/self/maps")?;
        Ok(Self(
            String::from_utf8_lossy(&maps)
                .lines()
                .filter_map(|line| Image::open(line, &executable))
                .collect(),
        ))
    }

    #[cfg_attr(not(target_os = "linux"), expect(dead_code, reason = "only CPU profiles unwind"))]
    pub fn unwinder(&self) -> UnwinderNative<&[u8], MayAllocateDuringUnwind> {
        let mut unwinder = UnwinderNative::new();
        for (image, elf) in self.parsed() {
            let range =
                |name| elf.section_by_name(name).map(|found| found.address()..found.address() + found.size());
            let data = |name| elf.section_by_name(name)?.data().ok();
            let sections = ExplicitModuleSectionInfo {
                text_svma: range(".text"),
                got_svma: range(".got"),
                eh_frame_svma: range(".eh_frame"),
                eh_frame: data(".eh_frame"),
                eh_frame_hdr_svma: range(".eh_frame_hdr"),
                eh_frame_hdr: data(".eh_frame_hdr"),
                ..Default::default()
            };
            unwinder.add_module(Module::new(image.name.clone(), image.code.clone(), image.bias, sections));
        }
        unwinder
    }

    /// Names every address: by its function, else by its file.
    pub fn function_names(&self, addresses: impl Iterator<Item = u64>) -> BTreeMap<u64, Arc<str>> {
        let unknown = Arc::<str>::from("[unknown]");
        let mut names = BTreeMap::new();
        names.extend(addresses.map(|address| (address, unknown.clone())));
        for (image, elf) in self.parsed() {
            let file = Arc::<str>::from(format!("[{}]", image.name));
            names.range_mut(image.code.clone()).for_each(|(_, name)| *name = file.clone());
            for symbol in
                elf.dynamic_symbols().chain(elf.symbols()).filter(|symbol| symbol.kind() == SymbolKind::Text)
            {
                let start = symbol.address().wrapping_add(image.bias);
                let mut function = None;
                for (_, name) in names.range_mut(start..start.saturating_add(symbol.size())) {
                    *name = function.get_or_insert_with(|| demangle(symbol.name().unwrap_or(&file))).clone();
                }
            }
        }
        names
    }

    fn parsed(&self) -> impl Iterator<Item = (&Image, object::File<'_>)> {
        self.0.iter().filter_map(|image| Some((image, object::File::parse(&*image.file).ok()?)))
    }
}

impl Image {
    /// Opens the file of a line of `/proc/self/maps`, if it is mapped as code.
    fn open(mapping: &str, executable: &Path) -> Option<Self> {
        let fields: Vec<_> = mapping.splitn(6, ' ').collect();
        let [range, "r-xp", offset, _, _, path] = fields[..] else { return None };
        let hex = |text| u64::from_str_radix(text, 16).ok();
        let (start, end) = range.split_once('-')?;
        let code = hex(start)?..hex(end)?;
        let path = Some(Path::new(path.trim_start())).filter(|path| path.is_absolute())?;
        // The link still leads to the running executable after an upgrade has replaced the file.
        let file = File::open(if path == executable { Path::new(EXECUTABLE) } else { path }).ok()?;
        // SAFETY: the process already executes this file, so it already depends on the file not being modified.
        let file = unsafe { Mmap::map(&file) }.ok()?;
        let bias = {
            let elf = object::File::parse(&*file).ok()?;
            let text = elf.section_by_name(".text")?;
            (code.start + text.file_range()?.0).checked_sub(hex(offset)? + text.address())?
        };
        Some(Self { name: path.file_name()?.to_string_lossy().into_owned(), code, bias, file })
    }
}

fn demangle(symbol: &str) -> Arc<str> {
    let cpp = || {
        let options = cpp_demangle::DemangleOptions::new().no_params().no_return_type();
        cpp_demangle::Symbol::new(symbol).ok()?.demangle_with_options(&options).ok()
    };
    let name = rustc_demangle::try_demangle(symbol).ok().map(|name| format!("{name:#}")).or_else(cpp);
    // Array types contain the separator of folded stacks.
    name.as_deref().unwrap_or(symbol).replace(';', ",").into()
}
