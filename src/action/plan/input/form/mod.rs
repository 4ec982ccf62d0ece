//! The model behind the service form: a draft of a spec that is edited one line of text at a time.

mod choices;
mod inherit;
mod layout;
mod values;

use serde_json::{Value, json};
use skep_cluster::{
    IMAGE_LABEL, ONE_OFF_LABEL, STACK_LABEL, Store,
    spec::{
        Element, Kind, align_notation, same_field, same_spec, select_mut, without_temporary_changes,
    },
};

use self::layout::{IMAGE, NAME};
pub use self::{
    layout::{FORM_SECTIONS, FormRow, FormSection, Setting},
    values::InputError,
};
use super::editable::names;
use crate::{
    plan::{
        change::Change,
        object::{Document, Refusal, Target, document::set_field},
    },
    spec::{
        DiffLine, StackObject, diff,
        image::image_of,
        mask::{mask_for_editing, unmask_edited},
        validate::check_service,
    },
};

/// A service's spec while it is being edited or written for the first time.
#[derive(Clone, Debug)]
pub struct Draft {
    /// The service as it was read, or `None` for a new service.
    existing: Option<Document>,
    /// The spec that the draft started from.
    original: Value,
    /// The original spec as the form shows it, with names instead of IDs and with secrets masked.
    initial: Value,
    /// Like `initial`, but with the user's changes.
    edited: Value,
}

impl Draft {
    /// Starts to edit an existing service.
    pub fn edit(document: Document, store: &Store) -> Self {
        Self::new(document.spec.clone(), Some(document), store)
    }

    /// Starts a new service with one replica.
    pub fn empty(store: &Store) -> Self {
        let spec = json!({
            "Name": "",
            "TaskTemplate": { "ContainerSpec": { "Image": "" } },
            "Mode": { "Replicated": { "Replicas": 1 } },
        });
        Self::new(spec, None, store)
    }

    /// Starts a new service from the spec of another. The copy belongs to no stack, and has neither
    /// ports nor network aliases, which would conflict with the original or take its traffic.
    pub fn copy_of(document: &Document, store: &Store) -> Self {
        let mut spec = without_temporary_changes(&document.spec);
        skep_cluster::spec::remove_start_pin(&mut spec);
        for (parent, keys) in [
            ("Labels", &[STACK_LABEL, IMAGE_LABEL, ONE_OFF_LABEL][..]),
            ("TaskTemplate.ContainerSpec.Labels", &[STACK_LABEL]),
            ("TaskTemplate.Networks.*", &["Aliases"]),
            ("TaskTemplate", &["ForceUpdate"]),
            ("EndpointSpec", &["Ports"]),
        ] {
            for map in select_mut(&mut spec, parent).into_iter().filter_map(Value::as_object_mut) {
                map.retain(|key, _| !keys.contains(&key.as_str()));
            }
        }
        if let Some(name) = spec.get_mut(NAME) {
            *name = format!("{}-copy", document.name).into();
        }
        names::replace_network_ids(&mut spec, store);
        Self::new(spec, None, store)
    }

    fn new(original: Value, existing: Option<Document>, store: &Store) -> Self {
        let mut initial = original.clone();
        mask_for_editing(&mut initial);
        names::replace_ids(&mut initial, store);
        Self { existing, original, edited: initial.clone(), initial }
    }

    /// Returns the service that is being edited, or `None` for a new service.
    pub fn existing(&self) -> Option<&Document> {
        self.existing.as_ref()
    }

    /// Returns the rows of a section. There is always at least one.
    pub fn rows(&self, section: &FormSection) -> Vec<FormRow> {
        let is_offered =
            |setting: &&Setting| self.existing.is_none() || !setting.is_for_new_service();
        let rows_of = |setting: &'static Setting| match setting.field().kind {
            Kind::List(_) | Kind::Map => {
                let entries = 0..values::entry_count(&self.edited, setting);
                let entries = entries.map(|index| FormRow::Entry(setting, index));
                entries.chain([FormRow::New(setting)]).collect()
            }
            _ => vec![FormRow::Value(setting)],
        };
        section.settings.iter().filter(is_offered).flat_map(rows_of).collect()
    }

    /// Returns the text of a row, in Docker's notation.
    pub fn text(&self, row: FormRow) -> String {
        values::text(&self.edited, row)
    }

    /// Returns true if the row's value is not in the original spec.
    pub fn is_row_changed(&self, row: FormRow) -> bool {
        values::is_changed(&self.edited, &self.initial, row)
    }

    pub fn is_section_changed(&self, section: &FormSection) -> bool {
        section.settings.iter().any(|setting| {
            let [old, new] = [&self.initial, &self.edited].map(|spec| values::value(spec, setting));
            !same_field(setting.field(), old, new)
        })
    }

    pub fn is_changed(&self) -> bool {
        FORM_SECTIONS.iter().any(|section| self.is_section_changed(section))
    }

    /// Returns the first entry that would be replaced by entering `text` in `row`.
    pub fn replaced_entry(&self, row: FormRow, text: &str) -> Option<FormRow> {
        let FormRow::New(setting) = row else { return None };
        let entries = values::expand(setting, text).ok()?;
        let index = entries
            .iter()
            .find_map(|entry| values::replaced_index(&self.edited, setting, entry))?;
        Some(FormRow::Entry(setting, index))
    }

    /// Returns the row that holds the image.
    pub fn image_row(&self) -> Option<FormRow> {
        self.rows(&FORM_SECTIONS[0]).into_iter().find(|row| row.setting().path == IMAGE)
    }

    /// Returns the first row that a new service needs and that is still empty.
    /// It is in the first section.
    pub fn missing_row(&self) -> Option<FormRow> {
        let is_missing = |row: &FormRow| {
            [NAME, IMAGE].contains(&row.setting().path) && self.text(*row).is_empty()
        };
        self.rows(&FORM_SECTIONS[0])
            .into_iter()
            .find(is_missing)
            .filter(|_| self.existing.is_none())
    }

    /// Sets a row from text. Empty text removes the entry or resets the value.
    ///
    /// # Errors
    /// Fails, and leaves the draft unchanged, if the text is malformed, refers to a missing object,
    /// or gives a spec that the engine would reject.
    pub fn set(&mut self, row: FormRow, text: &str, store: &Store) -> Result<(), InputError> {
        let mut edited = self.edited.clone();
        if row.setting().field().kind == Kind::List(Element::Network) {
            values::set(&mut edited, row, &names::with_network_name(text, store))?;
        } else {
            values::set(&mut edited, row, text)?;
        }
        let after = self.resolve(&edited, store)?;
        // An object that was picked earlier may have been removed since.
        let before = self.resolve(&self.edited, store).unwrap_or_else(|_| self.original.clone());
        if let Some(rejection) = check_service(&after, &before, store).into_iter().next() {
            return Err(Refusal::from(rejection).into());
        }
        self.edited = edited;
        Ok(())
    }

    /// Returns the spec for the engine.
    ///
    /// # Errors
    /// Fails if an object that the draft refers to has been removed.
    pub fn spec(&self, store: &Store) -> Result<Value, InputError> {
        // Setting a value and clearing it again must not leave an empty section behind.
        Ok(align_notation(&self.resolve(&self.edited, store)?, &self.original))
    }

    /// Returns the changes so far, as the plan shows them. It is empty if [`Self::spec`] fails.
    pub fn diff(&self, store: &Store) -> Vec<DiffLine> {
        self.spec(store).map(|spec| diff::specs(&self.original, &spec)).unwrap_or_default()
    }

    fn resolve(&self, edited: &Value, store: &Store) -> Result<Value, InputError> {
        let mut spec = edited.clone();
        unmask_edited(&mut spec, &self.original)
            .map_err(|error| InputError::Placeholder(error.0))?;
        names::restore_ids(&mut spec, &self.original, store).map_err(|(_, refusal)| refusal)?;
        Ok(spec)
    }

    /// Returns the object to plan for and the change to plan. A draft in which only the image has
    /// changed gives an image update.
    ///
    /// # Errors
    /// See [`Self::spec`].
    pub fn change(&self, store: &Store) -> Result<(Document, Change), InputError> {
        let spec = self.spec(store)?;
        let Some(document) = self.existing.clone() else {
            let name = spec[NAME].as_str().unwrap_or_default().to_owned();
            let target = Target::New(StackObject::Service, name.clone());
            let document = Document { target, name, version: 0, spec: json!({}), previous: None };
            return Ok((document, Change::Create(Box::new(spec))));
        };
        if let Some(image) = image_of(&spec).filter(|new| image_of(&document.spec) != Some(new)) {
            let mut with_image = document.spec.clone();
            set_field(&mut with_image, &Vec::from_iter(IMAGE.split('.')), image)?;
            if same_spec(&with_image, &spec) {
                return Ok((document, Change::Image(image.to_owned())));
            }
        }
        Ok((document, Change::Spec(Box::new(spec))))
    }
}
